package vfsx

import (
	"os"
	"testing"
)

func TestSeekDataThatFailsReportsNoHole(t *testing.T) {
	r, w, err := os.Pipe() // every seek fails with ESPIPE
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if at, err := newOSFile(r, newDirectShared()).SeekData(4096); at != 4096 || err != nil {
		t.Errorf("got %d and %v, want the same offset", at, err)
	}
}
