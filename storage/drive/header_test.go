package drive

import (
	"testing"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
)

func TestHeader(t *testing.T) {
	fs := newMem(t)
	d := told(t, small(fs))
	id, other := shardID(1, 5, 3), shardID(2, 6, 0)
	testkit.Must(t, put(d, id, 100_000))
	testkit.Must(t, put(d, other, 10))
	h, err := d.Header(ctx, id)
	testkit.Must(t, err)
	if h != header(id) {
		t.Fatalf("%+v, want %+v", h, header(id))
	}
	_, err = d.Header(ctx, shardID(1, 9, 0))
	wantKind(t, err, errs.NotFound)

	// A damaged header is Corrupt although the payload can be read, and an append repairs it.
	at, _, err := d.index.location(appendShardKey(nil, &id))
	testkit.Must(t, err)
	f, err := fs.OpenReadWrite(d.extentPath(at.extent), "")
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte{0xee}, int64(at.off)+60)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
	holds(t, d, id, 100_000)
	_, err = d.Header(ctx, id)
	wantKind(t, err, errs.Corrupt)
	testkit.Must(t, put(d, id, 100_000))
	h, err = d.Header(ctx, id)
	testkit.Must(t, err)
	if h != header(id) {
		t.Fatalf("%+v", h)
	}
	holds(t, d, id, 100_000)

	testkit.Must(t, remove(d, id))
	_, err = d.Header(ctx, id)
	wantKind(t, err, errs.Gone)
	testkit.Must(t, d.Close())
	_, err = d.Header(ctx, other)
	wantKind(t, err, errs.Closed)
}
