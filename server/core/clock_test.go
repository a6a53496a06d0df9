package core

import (
	"encoding/json"
	"reflect"
	"testing"

	"cairn/cluster/raft/multiraft"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// The records of rows that are younger than their dates must survive the data directory, like the proven time.
func TestClockCopiesGiveTheEarliestTimeAndAllLateRecords(t *testing.T) {
	fs := memfs.New()
	first, second := multiraft.Late{From: 10, To: 20, Until: 90}, multiraft.Late{From: 100, To: 110, Until: 190}
	for dir, kept := range map[string]any{
		"/away":    multiraft.KeptClock{SureMS: 95, Late: []multiraft.Late{first}},
		"/current": multiraft.KeptClock{SureMS: 200, Late: []multiraft.Late{first, second}},
		"/damaged": "text",
	} {
		b, err := json.Marshal(kept)
		if err == nil {
			err = vfsx.MakeDir(fs, dir)
		}
		if err == nil {
			err = progressFile{fs, dir + "/" + clockCopyName, clockBytesMax}.Save(b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	want := multiraft.KeptClock{SureMS: 95, Late: []multiraft.Late{first, second}}
	if got := clockOfDrives(fs, []string{"/missing", "/current", "/damaged", "/away"}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
