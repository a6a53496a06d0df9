package journal

import (
	"log/slog"
	"testing"
	"time"

	"cairn/test/testkit/memfs"
)

func TestOnlyRequiredRecordsUseTheReserve(t *testing.T) {
	fs := memfs.New()
	fs.SetCapacity(1 << 20)
	j, err := Open(Config{FS: fs, Dir: "/audit", Now: time.Now, Logger: slog.New(slog.DiscardHandler), Reserve: func() int64 { return 1 << 20 }})
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	j.Set(Limits{Wait: true})
	if err := j.AppendRequired([]byte("purge\n"), 1, time.Now()); err != nil {
		t.Fatalf("got %v, want the required record to fit", err)
	}
	if err := j.Append([]byte("read\n"), 1, time.Now()); err != nil || j.Stats().Dropped != 1 {
		t.Errorf("got %+v, %v, want only the ordinary record to be dropped", j.Stats(), err)
	}
}
