package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	mrand "math/rand/v2"
	"path"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// encrypting is a store with keys.
type encrypting struct {
	*testing.T
	*core.Core
	fs   *memfs.Mem
	keys *harness.Keys
}

func openEncrypting(t *testing.T) *encrypting {
	e := &encrypting{T: t, fs: memfs.New(), keys: &harness.Keys{Secret: "of the test"}}
	e.Core = harness.MustOpen(t, harness.Options{FS: e.fs, Dir: "/data", Zones: 3, DrivesPerZone: 1,
		Tune: func(tune *core.Tuning) { tune.Keys = e.keys }})
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := e.Objects.CreateBucket(t.Context(), acct, "bucket", objects.BucketOptions{Region: "us-east-1", Encrypted: true}); err != nil {
		t.Fatal(err)
	}
	return e
}

// known returns text of which any body contains some, whatever its length.
func known(rnd *mrand.Rand, n int) []byte {
	b := make([]byte, 0, n+40)
	for len(b) < n {
		b = fmt.Appendf(b, "what nobody may read %d ", rnd.Uint32())
	}
	return b[:n]
}

// readable returns the files of the store with their metadata decrypted, which would hide plain text in rows.
func (e *encrypting) readable() vfsx.FS {
	fs, err := harness.Readable(e.fs, "/data", []string{"/data/zone-a/drive-1", "/data/zone-b/drive-1", "/data/zone-c/drive-1"})
	if err != nil {
		e.Fatal(err)
	}
	return fs
}

// findText returns the files of a file system that contain a text, whether they were synced or not.
func findText(t *testing.T, fs vfsx.FS, dir, text string) (found []string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		name = path.Join(dir, name)
		info, err := fs.Stat(name)
		if err != nil {
			continue // removed meanwhile
		}
		if info.IsDir() {
			found = append(found, findText(t, fs, name, text)...)
			continue
		}
		f, err := fs.Open(name)
		if err != nil {
			continue
		}
		var last []byte // of the previous piece
		buf := make([]byte, 1<<20)
		for off := int64(0); off < info.Size(); {
			n, err := f.ReadAt(buf, off)
			if bytes.Contains(append(last, buf[:n]...), []byte(text)) {
				found = append(found, name)
				break
			}
			last = bytes.Clone(buf[max(0, n-len(text)):n])
			off += int64(n)
			if n == 0 || err != nil && !errors.Is(err, io.EOF) {
				break
			}
		}
		f.Close()
	}
	return found
}

// sealed is an object of the model.
type sealed struct {
	body     []byte
	mode     metapb.Encryption_Mode
	customer *objects.CustomerKey
	parts    []int
}

// askedFor returns a random choice of how an object is encrypted.
func askedFor(rnd *mrand.Rand) *objects.EncryptionInput {
	on := rnd.IntN(2) == 0
	switch rnd.IntN(4) {
	case 0:
		return nil
	case 1:
		return &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}
	case 2:
		return &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS, Master: "one", BucketKey: &on, Context: []*metapb.KV{{Name: "a", Value: "b"}}}
	}
	var k objects.CustomerKey
	k[0], k[1] = byte(rnd.Uint32()), 1
	return &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: &k}
}

func modeOf(in *objects.EncryptionInput) (metapb.Encryption_Mode, *objects.CustomerKey) {
	if in == nil {
		return metapb.Encryption_SSE_S3, nil // the bucket's default
	}
	return in.Mode, in.Customer
}

// upload stores a body in parts, some of them copied from an object, and returns their sizes.
func (e *encrypting) upload(rnd *mrand.Rand, key storage.Key, class string, in *objects.EncryptionInput, from storage.Key, src *sealed) *sealed {
	e.Helper()
	ctx := e.Context()
	up, err := e.Objects.CreateUpload(ctx, acct, &objects.CreateUploadInput{Bucket: "bucket", Key: key, Attributes: &metapb.Attributes{StorageClass: class}, Encryption: in})
	if err != nil {
		e.Fatal(err)
	}
	o := &sealed{}
	o.mode, o.customer = modeOf(in)
	done := &objects.CompleteInput{Bucket: "bucket", Key: key, UploadID: up.ID}
	add := func(n int, out *objects.PutOutput, err error, p []byte) {
		if err != nil {
			e.Fatal(key, n, err)
		}
		o.body, o.parts = append(o.body, p...), append(o.parts, len(p))
		done.Parts = append(done.Parts, objects.CompletePart{Number: n, ETag: out.ETag})
	}
	p := known(rnd, storage.PartBytesMin+rnd.IntN(100_000))
	out, err := e.Objects.UploadPart(ctx, acct, &objects.UploadPartInput{Bucket: "bucket", Key: key, UploadID: up.ID, Number: 2, Body: harness.NewBody(p), Customer: o.customer})
	add(2, out, err, p)
	if src != nil && len(src.body) > 0 {
		first := rnd.IntN(len(src.body))
		out, err = e.Objects.UploadPartCopy(ctx, acct, &objects.UploadPartCopyInput{
			SourceBucket: "bucket", SourceKey: from, SourceRange: &objects.Range{First: int64(first), Last: int64(len(src.body)) - 1}, SourceCustomer: src.customer,
			Bucket: "bucket", Key: key, UploadID: up.ID, Number: 7, Customer: o.customer,
		})
		add(7, out, err, src.body[first:])
	}
	got, _, err := e.Objects.GetPart(ctx, acct, &objects.GetPartInput{Bucket: "bucket", Key: key, UploadID: up.ID, Number: 2, Customer: o.customer})
	e.wantBytes(got, err, p)
	if o.customer != nil {
		_, err := e.Objects.UploadPart(ctx, acct, &objects.UploadPartInput{Bucket: "bucket", Key: key, UploadID: up.ID, Number: 8, Body: harness.NewBody(p), Customer: &objects.CustomerKey{}})
		e.wantKind("a part with another key", err, errs.InvalidRequest)
	}
	if _, err := e.Objects.CompleteUpload(ctx, acct, done); err != nil {
		e.Fatal(err)
	}
	return o
}

func (e *encrypting) wantKind(what string, err error, want errs.Kind) {
	e.Helper()
	if !errs.Is(err, want) {
		e.Fatalf("%s: %v, want %v", what, err, want)
	}
}

func (e *encrypting) wantBytes(o *objects.Object, err error, want []byte) {
	e.Helper()
	var got bytes.Buffer
	if err == nil {
		err = o.Send(&got)
		o.Close()
	}
	if err != nil || !bytes.Equal(got.Bytes(), want) {
		e.Fatalf("%v; %d bytes of %d", err, got.Len(), len(want))
	}
}

// check reads an entire object, a range and a part of it, and tries to read it without its key.
func (e *encrypting) check(rnd *mrand.Rand, key storage.Key, o *sealed) {
	e.Helper()
	ctx := e.Context()
	in := &objects.GetInput{Bucket: "bucket", Key: key, Customer: o.customer}
	got, err := e.Objects.GetObject(ctx, acct, in)
	if err == nil && (got.Size != int64(len(o.body)) || got.Attributes.GetEncryption().GetMode() != o.mode || len(o.parts) == 0 && (got.ETag == etagOf(o.body)) != (o.mode == metapb.Encryption_SSE_S3 || len(o.body) == 0)) {
		e.Fatalf("%s: %d bytes of %d, ETag %s, encryption %v, want %v", key, got.Size, len(o.body), got.ETag, got.Attributes.GetEncryption(), o.mode)
	}
	e.wantBytes(got, err, o.body)
	if n := len(o.body); n > 0 {
		first := rnd.IntN(n)
		last := first + rnd.IntN(n-first)
		part := *in
		part.Range = &objects.Range{First: int64(first), Last: int64(last)}
		got, err = e.Objects.GetObject(ctx, acct, &part)
		e.wantBytes(got, err, o.body[first:last+1])
	}
	if len(o.parts) > 0 {
		part := *in
		part.PartNumber = 1 // the position of the part that was uploaded as number 2
		got, err = e.Objects.GetObject(ctx, acct, &part)
		e.wantBytes(got, err, o.body[:o.parts[0]])
	}
	other := *in
	if other.Customer = nil; o.customer == nil {
		other.Customer = &objects.CustomerKey{1}
	}
	for _, read := range []func(context.Context, objects.Account, *objects.GetInput) (*objects.Object, error){e.Objects.GetObject, e.Objects.HeadObject} {
		_, err = read(ctx, acct, &other)
		e.wantKind("without its key", err, errs.InvalidRequest)
	}
	if o.customer != nil {
		other.Customer = &objects.CustomerKey{0xff}
		_, err = e.Objects.GetObject(ctx, acct, &other)
		e.wantKind("with another key", err, errs.AccessDenied)
	}
}

// TestEncryptedObjects writes, copies and assembles objects with all kinds of encryption. Reads must match a simple
// model, and no file of the store may contain any of the data.
func TestEncryptedObjects(t *testing.T) {
	tier.Integration(t)
	e := openEncrypting(t)
	rnd := mrand.New(mrand.NewPCG(seed.Of(t), 1))
	all := map[storage.Key]*sealed{}
	var keys []storage.Key
	for i := range 60 {
		key := storage.Key(fmt.Sprintf("key-%d", i))
		class := []string{"", "STANDARD_IA", "GLACIER_IR"}[rnd.IntN(3)]
		in := askedFor(rnd)
		o := &sealed{}
		o.mode, o.customer = modeOf(in)
		var from storage.Key
		var src *sealed
		if len(keys) > 0 {
			from = keys[rnd.IntN(len(keys))]
			src = all[from]
		}
		switch what := rnd.IntN(8); {
		case what == 0:
			o = e.upload(rnd, key, class, in, from, src)
		case what < 3 && src != nil:
			o.body = src.body
			_, err := e.Objects.CopyObject(t.Context(), acct, &objects.CopyInput{
				SourceBucket: "bucket", SourceKey: from, SourceCustomer: src.customer, Bucket: "bucket", Key: key, StorageClass: class, Encryption: in,
			})
			if err != nil {
				t.Fatal(err)
			}
		default:
			o.body = known(rnd, []int{0, 1, 30, 1024, 1025, 16 << 10, 127 << 10, 300_000, 1 << 20, 2_500_000}[rnd.IntN(10)])
			out, err := e.Objects.PutObject(t.Context(), acct, &objects.PutInput{Bucket: "bucket", Key: key, Body: harness.NewBody(o.body), Attributes: &metapb.Attributes{StorageClass: class}, Encryption: in})
			if err != nil || out.Encryption.GetMode() != o.mode {
				t.Fatal(err, out)
			}
		}
		all[key], keys = o, append(keys, key)
	}
	for key, o := range all {
		e.check(rnd, key, o)
	}
	if _, _, err := e.Repair.Rows.Step(t.Context()); err != nil { // on a busy machine, a shard can miss its write
		t.Fatal(err)
	}
	if rep, err := e.Checker.Verify(t.Context(), false, nil); err != nil || rep.Found != 0 {
		t.Errorf("%v %v", err, rep.Problems)
	}
	if found := findText(t, e.readable(), "/data", "nobody may read"); len(found) > 0 {
		t.Errorf("plain text in %v", found)
	}
	if err := put(e.Objects, t.Context(), "none", "x", objects.Conditions{}); err != nil { // the search finds text that exists
		t.Fatal(err)
	}
	if err := e.Objects.DeleteBucketSetting(t.Context(), acct, "bucket", objects.EncryptionSetting); err != nil {
		t.Fatal(err)
	}
	if err := put(e.Objects, t.Context(), "plain", "what everybody may read", objects.Conditions{}); err != nil {
		t.Fatal(err)
	}
	if found := findText(t, e.readable(), "/data", "everybody may read"); len(found) == 0 {
		t.Error("nothing finds plain text")
	}
}

// TestKeysThatAreGone checks that a disabled key makes only its own objects unreadable. A row whose key was removed or
// exchanged returns no data.
func TestKeysThatAreGone(t *testing.T) {
	e := openEncrypting(t)
	ctx := t.Context()
	get := func(key string) error {
		o, err := e.Objects.GetObject(ctx, acct, &objects.GetInput{Bucket: "bucket", Key: storage.Key(key)})
		if err != nil {
			return err
		}
		defer o.Close()
		return o.Send(io.Discard)
	}
	on := true
	for key, in := range map[string]*objects.EncryptionInput{
		"own": nil, "one": {Mode: metapb.Encryption_SSE_KMS, Master: "one"}, "two": {Mode: metapb.Encryption_SSE_KMS, Master: "two", BucketKey: &on},
	} {
		for _, size := range []int{100, 5000} {
			_, err := e.Objects.PutObject(ctx, acct, &objects.PutInput{Bucket: "bucket", Key: storage.Key(fmt.Sprint(key, size)), Body: harness.NewBody(make([]byte, size)), Attributes: &metapb.Attributes{}, Encryption: in})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	arn := func(name string) string { return "arn:aws:kms:us-east-1:000000000000:key/" + name }
	for off, keys := range map[string][]string{arn("one"): {"one100", "one5000"}, arn("two"): {"two100", "two5000"}, "": {"own100", "own5000"}} {
		e.keys.Disable(off, true)
		for _, key := range []string{"own100", "own5000", "one100", "one5000", "two100", "two5000"} {
			err := get(key)
			if gone := strings.Contains(fmt.Sprint(keys), key); gone && !errs.Is(err, errs.AccessDenied) || !gone && err != nil {
				t.Errorf("without %q %s: %v", off, key, err)
			}
		}
		e.keys.Disable(off, false)
	}
	b, err := e.Objects.HeadBucket(ctx, acct, "bucket")
	if err != nil {
		t.Fatal(err)
	}
	row := func(key storage.Key) (row *metapb.ObjectRow) {
		if err := e.Meta.Read(ctx, b.ID, key, func(v rangestate.Reader) (err error) { row, err = v.Object(b.ID, key, nil); return err }); err != nil {
			t.Fatal(err)
		}
		return row
	}
	// An attacker who can write metadata puts the data or the key of one object into another object's row. That must
	// return no data. The range rejects a row that claims that the object was never encrypted.
	for name, c := range map[string]struct {
		change func(*metapb.Data)
		want   errs.Kind
	}{
		"another's bytes":  {func(d *metapb.Data) { d.Inline = row("two100").Data.Inline }, 0},
		"bytes of its own": {func(d *metapb.Data) { d.Inline = make([]byte, 116) }, 0},
		"another's key":    {func(d *metapb.Data) { d.Seal = row("two100").Data.Seal }, 0},
		"no key":           {func(d *metapb.Data) { d.Seal, d.Inline = nil, make([]byte, 100) }, errs.InvalidArgument},
	} {
		r := row("own100")
		d := proto.CloneOf(r.Data)
		c.change(d)
		rewrite := func(d *metapb.Data, generation uint64) error {
			_, err := e.Meta.Do(ctx, b.ID, "own100", &metapb.RangeCommand{Op: &metapb.RangeCommand_RewriteData{RewriteData: &metapb.RewriteDataOp{
				Bucket: uint64(b.ID), Key: []byte("own100"), VersionSeq: r.Seq, WriteId: r.WriteId, Generation: generation, Data: d,
			}}})
			return err
		}
		if err := rewrite(d, r.Data.Generation); errs.KindOf(err) != c.want && (err != nil || c.want != 0) {
			t.Fatal(name, err)
		}
		if c.want != 0 {
			continue
		}
		if err := get("own100"); !errs.Is(err, errs.Corrupt) {
			t.Errorf("%s: %v", name, err)
		}
		if err := rewrite(r.Data, r.Data.Generation+1); err != nil {
			t.Fatal(name, err)
		}
	}
	if err := get("own100"); err != nil {
		t.Error(err)
	}
}
