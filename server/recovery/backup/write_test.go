package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// manyRows is a store with 20 MiB of rows that cannot be compressed in each group. during is called after each MiB.
type manyRows struct{ oneRow }

func (s manyRows) Rows(_ context.Context, _ *Pos, w io.Writer) (Answer, error) {
	const valueBytes, rowsPerMiB = 64 << 10, 16
	head := binary.AppendUvarint([]byte("\x01k"), valueBytes)
	row, random := append(head, make([]byte, valueBytes)...), rand.NewChaCha8([32]byte{})
	a := Answer{Store: s.store}
	for a.Rows < 20*rowsPerMiB {
		_, _ = random.Read(row[len(head):]) // never fails
		if _, err := w.Write(row); err != nil {
			return a, err
		}
		if a.Rows, a.Bytes = a.Rows+1, a.Bytes+int64(len(row)); a.Rows%rowsPerMiB == 0 {
			_ = s.during()
		}
	}
	return a, nil
}

// namesOnly is a Folder whose files are empty.
type namesOnly struct{ Folder }

func (f namesOnly) Put(ctx context.Context, name string, _ []byte) error {
	return f.Folder.Put(ctx, name, nil)
}

// A server with 128 MiB leaves 16 MiB of its container free.
func TestWriteFitsBesideAServer(t *testing.T) {
	live := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before, peak := live(), int64(0)
	from := manyRows{oneRow{store: "store", during: func() error {
		peak = max(peak, live()-before)
		return nil
	}}}
	_, err := Write(t.Context(), from, namesOnly{Folder{FS: memfs.New(), Path: "/backup"}}, Options{Compress: true, Now: time.Now})
	if testkit.Must(t, err); peak > 8<<20 {
		t.Errorf("the backup keeps %d KiB, want at most 8 MiB", peak>>10)
	}
}

func TestLargePiecesOfEarlierReleasesAreRead(t *testing.T) {
	encoder, err := zstd.NewWriter(nil)
	testkit.Must(t, err)
	rows, from := make([]byte, 16<<20), Folder{FS: memfs.New(), Path: "/backup"}
	file := encoder.EncodeAll(rows, nil)
	piece := Piece{Name: "1" + rowsSuffix + zstdSuffix, Bytes: int64(len(file)), Sum: sum(file)}
	testkit.Must(t, from.Put(t.Context(), piece.Name, file))
	r := &pieceReader{ctx: t.Context(), from: from, left: []Piece{piece}}
	defer r.close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, rows) {
		t.Errorf("got %d bytes and %v, want the rows", len(got), err)
	}
}
