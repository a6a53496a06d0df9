package backup

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// bucket is a Location. If it belongs to the store itself, the store's rows name its objects.
type bucket struct {
	Folder
	put, removed string
}

func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	if strings.HasPrefix(name, "checking-") {
		b.put = name
	}
	return b.Folder.Put(ctx, name, data)
}

func (b *bucket) Remove(_ context.Context, name string) error {
	b.removed = name
	return b.FS.Remove(b.FS.PathJoin(b.Path, name))
}

// rowsOf is a store with one group that sends its rows in small writes.
type rowsOf struct{ text func() string }

func (rowsOf) BackupKey(context.Context) (Key, error) { return NewKey([]seal.Key{{1}}), nil }

func (s rowsOf) Rows(_ context.Context, _ *Pos, w io.Writer) (a Answer, err error) {
	for _, c := range s.text() {
		if _, err := fmt.Fprint(w, string(c)); err != nil {
			return a, err
		}
		a.Bytes++
	}
	return a, nil
}

// TestOwnBucket backs up a store to one of its own buckets. This is rejected, however the rows are divided, and leaves
// no files there.
func TestOwnBucket(t *testing.T) {
	for _, own := range []bool{true, false} {
		b := &bucket{FS: memfs.New(), Path: "/backup"}
		if err := vfsx.MakeDir(b.FS, b.Path); err != nil {
			t.Fatal(err)
		}
		_, err := Write(t.Context(), rowsOf{func() string {
			if own {
				return "a row, " + b.put + ", another row"
			}
			return "rows of another store"
		}}, b, Options{Now: time.Now})
		if refused := err != nil && strings.Contains(err.Error(), "in the store that is backed up"); refused != own {
			t.Errorf("a bucket of the store: %v; the backup got: %v", own, err)
		}
		if b.put == "" || b.removed != b.put {
			t.Errorf("%q was put, and %q removed", b.put, b.removed)
		}
	}
}
