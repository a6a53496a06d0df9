package main

import (
	"path/filepath"
	"testing"
	"time"

	"helm.sh/helm/v4/pkg/chart/v2/loader"
)

func TestHelmLoadsThePackagedChart(t *testing.T) {
	b, dir := build{tree: "..", version: "1.2.3-rc.1", time: time.Unix(1e9, 0)}, t.TempDir()
	if err := chart(b, t.TempDir(), dir); err != nil {
		t.Fatal(err)
	}
	got, err := loader.Load(filepath.Join(dir, "cairn-1.2.3-rc.1.tgz"))
	if err != nil {
		t.Fatal(err)
	}
	source, err := loader.Load("helm/cairn")
	if err != nil {
		t.Fatal(err)
	}
	if got.Metadata.Version != b.version || got.AppVersion() != b.tag() || len(got.Raw) != len(source.Raw) {
		t.Errorf("want version %s with %d files, got %d files and %+v", b.version, len(source.Raw), len(got.Raw), got.Metadata)
	}
}
