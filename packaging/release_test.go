package main

import (
	"go/version"
	"os"
	"path/filepath"
	"testing"
)

func TestDockerfilePinsTheToolchain(t *testing.T) {
	if got, err := pinnedToolchain(".."); err != nil || !version.IsValid(got) {
		t.Errorf("got %q and error %v, want a release of Go", got, err)
	}
}

func TestOnlyAnExactReleaseIsAPin(t *testing.T) {
	for tag, want := range map[string]string{"1.26.3": "go1.26.3", "1.26": "", "latest": ""} {
		tree := t.TempDir()
		if err := os.WriteFile(filepath.Join(tree, "Dockerfile"), []byte("FROM golang:"+tag+" AS build\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if got, err := pinnedToolchain(tree); got != want || (err != nil) != (want == "") {
			t.Errorf("golang:%s gives %q and error %v, want %q", tag, got, err, want)
		}
	}
}
