package raftlog

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestTruncationFreesSpace appends 48 MiB to a log that never keeps more than 1 MiB.
func TestTruncationFreesSpace(t *testing.T) {
	const batch, kept, total = 16, 1024, 48 << 10 // entries of 1 KiB
	bubble.Test(t, func(t *testing.T) {
		s := open(t, memfs.New(), Options{MemTableBytes: 256 << 10})
		defer closeStore(t, s)
		v, data, most := view(t, s, "a"), make([]byte, 1<<10), int64(0)
		for last := uint64(0); last < total; {
			var logs []*raft.Log
			for range batch {
				last++
				logs = append(logs, &raft.Log{Index: last, Term: 1, Data: data})
			}
			if err := v.StoreLogs(logs); err != nil {
				t.Fatal(err)
			}
			if last%kept != 0 || last == kept {
				continue
			}
			if err := v.DeleteRange(last-2*kept+1, last-kept); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second) // compactions end
			most = max(most, s.e.DB().Metrics().Total().TablesSize)
		}
		t.Logf("at most %d KiB in tables", most>>10)
		if most > 24<<20 {
			t.Error("truncated entries stay on the drive")
		}
	})
}
