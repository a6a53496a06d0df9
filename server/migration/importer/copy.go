package importer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/checksum"
)

// copyID identifies a version.
type copyID struct {
	bucket storage.BucketID
	key    storage.Key
	seq    uint64
}

// errInconsistentReads means that two reads of a version have returned different data.
var errInconsistentReads = errors.New("the site returns different data for each read")

// transfer is one attempt to copy a version.
type transfer struct {
	s        *Service
	src      *source
	bucket   *objects.Bucket
	key      storage.Key
	row      *metapb.ObjectRow
	customer *objects.CustomerKey

	writer *objects.ImportWriter
	opaque bool // its ETag need not follow from its data
	sums   []*metapb.Checksum
}

// copy gives a remote version its data. It returns an error of the old store if that no longer has the version.
func (s *Service) copy(ctx context.Context, b *objects.Bucket, key storage.Key, row *metapb.ObjectRow, customer *objects.CustomerKey) error {
	id, done := copyID{b.ID, key, row.Seq}, make(chan struct{})
	for {
		other, busy := s.copying.LoadOrStore(id, done)
		if !busy {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return ctx.Err()
		}
		if now, err := s.version(ctx, b, key, row.Seq); err != nil || !rangestate.Remote(now) {
			return err
		}
	}
	defer close(done)
	defer s.copying.Delete(id)
	src, err := s.source(ctx)
	if err != nil {
		return err
	}
	t := &transfer{s: s, src: src, bucket: b, key: key, row: row, customer: customer}
	if partsOf(row.Etag) > 0 || row.Size > storage.PutBytesMax {
		err = t.copyParts(ctx)
	} else {
		err = t.copyWhole(ctx)
	}
	if !errs.Is(err, errs.Conflict) && !errs.Is(err, errs.NoSuchUpload) {
		if err == nil {
			s.copied.Add(1)
		}
		return err
	}
	// The version has changed in one of the stores.
	if t.writer != nil {
		_ = t.writer.Abort(ctx) // otherwise, the end of the import does
	}
	if shared(b) {
		if err := s.refresh(ctx, src, b, key, rangestate.IDOf(row).String()); err != nil {
			return err
		}
	}
	if now, err := s.version(ctx, b, key, row.Seq); err != nil || !rangestate.Remote(now) || !bytes.Equal(now.WriteId, row.WriteId) {
		return err
	}
	return sourceError{&missingError{}}
}

// missingError means that the old store no longer has a version.
type missingError struct{}

func (*missingError) Error() string { return "the old store no longer has this version" }

// version returns the row with this number, or nil.
func (s *Service) version(ctx context.Context, b *objects.Bucket, key storage.Key, seq uint64) (row *metapb.ObjectRow, err error) {
	err = s.cfg.Meta.Read(ctx, b.ID, key, func(v rangestate.Reader) (err error) {
		if row, err = v.VersionBySeq(b.ID, key, storage.Seq(seq)); errs.Is(err, errs.NotFound) {
			return nil
		}
		return err
	})
	return row, err
}

func (t *transfer) open(ctx context.Context, f objects.FetchRequest) (*objectResponse, error) {
	f.Customer = t.customer
	return t.s.open(ctx, t.src, t.bucket, t.key, t.row, f)
}

// begin takes the version's attributes from a response.
func (t *transfer) begin(ctx context.Context, a *objectResponse) error {
	reported, err := t.src.attributes(ctx, a)
	if err != nil {
		return err
	}
	t.opaque = t.customer != nil || strings.HasPrefix(a.header.Get(encryptionHeader), "aws:kms")
	t.sums, t.writer = checksumsOf(a.header), t.s.cfg.Objects.NewImportWriter(t.bucket, t.key, t.row, reported, t.customer)
	return nil
}

// copyWhole copies a version with one request.
func (t *transfer) copyWhole(ctx context.Context) error {
	a, err := t.open(ctx, objects.FetchRequest{Data: true, Length: int64(t.row.Size)})
	if err != nil {
		return err
	}
	defer a.close()
	if err := t.begin(ctx, a); err != nil {
		return err
	}
	data := a.data()
	if len(t.sums) > 0 && !t.sums[0].Composite {
		data.sum = checksum.New(t.sums[0].Algorithm)
	}
	got, err := t.writer.Write(ctx, data)
	if err != nil {
		return cmp.Or(data.err, err)
	}
	defer t.writer.Close()
	t.s.fetched.Add(a.length)
	proven := data.sum != nil && bytes.Equal(data.sum.Sum(nil), t.sums[0].Value)
	if !proven {
		t.sums = nil // with a wrong checksum, SDKs would reject the data
	}
	proof := metapb.Origin_MD5
	switch {
	case strings.EqualFold(got, t.row.Etag):
	case proven:
		proof = metapb.Origin_CHECKSUM
	case t.opaque || !isMD5(t.row.Etag):
		proof = metapb.Origin_LENGTH
	default:
		if proof, err = t.readAgain(ctx, []*metapb.PartRow{{Size: t.row.Size, Etag: got}}, a); err != nil {
			return err
		}
	}
	return t.writer.Commit(ctx, proof, t.sums, nil)
}

// readAgain decides about data that does not match its ETag: either the ETag is wrong, or the data was damaged on its
// way. first is an earlier response.
func (t *transfer) readAgain(ctx context.Context, parts []*metapb.PartRow, first *objectResponse) (metapb.Origin_Proof, error) {
	a, err := t.open(ctx, objects.FetchRequest{Data: true, Length: int64(t.row.Size)})
	if err != nil {
		return 0, err
	}
	defer a.close()
	data := a.data()
	for _, p := range parts {
		sum := md5.New()
		if _, err := io.CopyN(sum, data, int64(p.Size)); err != nil {
			return 0, err
		}
		if hex.EncodeToString(sum.Sum(nil)) != p.Etag {
			return 0, errors.Join(sourceError{errInconsistentReads}, t.writer.Abort(ctx))
		}
	}
	if first.header.Get(encryptionHeader) != "" { // not every store shows the MD5 of encrypted data
		return metapb.Origin_LENGTH, nil
	}
	return metapb.Origin_WRONG_ETAG, nil
}

// copyParts copies a version part by part, and continues an earlier attempt. It keeps the version's own parts if the
// old store returns them: clients may read by part, and only their MD5s prove the ETag.
func (t *transfer) copyParts(ctx context.Context) error {
	head, err := t.open(ctx, objects.FetchRequest{})
	if err != nil {
		return err
	}
	head.close()
	if err := t.begin(ctx, head); err != nil {
		return err
	}
	have, err := t.writer.Parts(ctx)
	if err != nil {
		return err
	}
	size, count := int64(t.row.Size), partsOf(t.row.Etag)
	var parts []*metapb.PartRow
	var offset int64
	for _, p := range have {
		if int(p.Number) != len(parts)+1 || offset+int64(p.Size) > size {
			break
		}
		parts, offset = append(parts, p), offset+int64(p.Size)
	}
	own := count > 0 && (len(parts) == 0 || t.isOriginalPart(ctx, parts, offset))
	for offset < size || len(parts) == 0 {
		var p *metapb.PartRow
		if p, own, err = t.copyPart(ctx, len(parts)+1, offset, own); err != nil {
			return err
		}
		parts, offset = append(parts, p), offset+int64(p.Size)
	}
	proof := metapb.Origin_MD5
	switch sum, _, _ := strings.Cut(t.row.Etag, "-"); {
	case strings.EqualFold(multipartETag(parts), t.row.Etag):
	case t.opaque || !own || len(parts) != count || !isMD5(sum):
		proof = metapb.Origin_LENGTH
	default:
		if proof, err = t.readAgain(ctx, parts, head); err != nil {
			return err
		}
	}
	if proof == metapb.Origin_WRONG_ETAG {
		t.sums = nil
	}
	return t.writer.Commit(ctx, proof, t.sums, parts)
}

// isOriginalPart reports whether the last of the parts, which ends at offset, is a part in the old store, too.
func (t *transfer) isOriginalPart(ctx context.Context, parts []*metapb.PartRow, offset int64) bool {
	a, err := t.open(ctx, objects.FetchRequest{Part: len(parts)})
	if err != nil {
		return isTemporary(err) // the next request finds out
	}
	a.close()
	return a.length == int64(parts[len(parts)-1].Size) && (a.offset+a.length == offset || a.header.Get("Content-Range") == "")
}

// copyPart copies the next part: the version's own one if own is true and the old store returns it, as the result says.
func (t *transfer) copyPart(ctx context.Context, number int, offset int64, own bool) (*metapb.PartRow, bool, error) {
	size, count := int64(t.row.Size), partsOf(t.row.Etag)
	var a *objectResponse
	var err error
	if own {
		a, err = t.open(ctx, objects.FetchRequest{Data: true, Part: number})
		switch {
		case isTemporary(err) || client.HasStatus(err, http.StatusForbidden):
			return nil, false, err
		case err != nil: // the request for a range finds out whether the version is still there
			own = false
		case a.offset != offset || a.length > min(size-offset, storage.PutBytesMax) || number > count || (a.length == size-offset) != (number == count):
			a.close()
			own = false
		}
	}
	if !own {
		length := max(likelyPartSize(size, count), (size-offset)/int64(max(storage.PartNumberMax+1-number, 1))+1)
		if a, err = t.open(ctx, objects.FetchRequest{Data: true, Offset: offset, Length: min(length, size-offset)}); err != nil {
			return nil, false, err
		}
	}
	defer a.close()
	data := a.data()
	p, err := t.writer.WritePart(ctx, number, data, a.length)
	if err == nil {
		t.s.fetched.Add(a.length)
	}
	return p, own, cmp.Or(data.err, err)
}

// likelyPartSize guesses how a client has divided size bytes into count parts, from the defaults of common clients.
func likelyPartSize(size int64, count int) int64 {
	const mib = 1 << 20
	usual := []int64{8 * mib, 16 * mib, 5 * mib, 64 * mib, 15 * mib, 10 * mib, 32 * mib, 50 * mib, 100 * mib, 128 * mib}
	if i := slices.IndexFunc(usual, func(n int64) bool { return (size+n-1)/n == int64(count) }); i >= 0 {
		return usual[i]
	}
	if count == 0 {
		return 256 * mib
	}
	return min(((size+int64(count)-1)/int64(count)+mib-1)/mib*mib, storage.PutBytesMax)
}

// partsOf returns the number of parts that an ETag names, or 0.
func partsOf(etag string) int {
	_, text, _ := strings.Cut(etag, "-")
	if n, err := strconv.Atoi(text); err == nil && n > 0 && n <= storage.PartNumberMax {
		return n
	}
	return 0
}

func isMD5(text string) bool {
	sum, err := hex.DecodeString(text)
	return err == nil && len(sum) == md5.Size
}

// multipartETag returns S3's ETag of an object with these parts.
func multipartETag(parts []*metapb.PartRow) string {
	all := md5.New()
	for _, p := range parts {
		sum, _ := hex.DecodeString(p.Etag) // cairn has computed it
		all.Write(sum)
	}
	return fmt.Sprintf("%x-%d", all.Sum(nil), len(parts))
}

// checkedBody reads the body of a response, and fails unless that has the announced length.
type checkedBody struct {
	r    io.Reader
	left int64
	sum  hash.Hash // gets all bytes; may be nil
	err  error     // of the old store
}

func (a *objectResponse) data() *checkedBody { return &checkedBody{r: a.body, left: a.length} }

func (d *checkedBody) Read(p []byte) (int, error) {
	n, err := d.r.Read(p)
	switch d.left -= int64(n); {
	case d.left < 0:
		n, err = 0, errors.New("the site has sent more bytes than the version has")
	case err == io.EOF && d.left > 0, errors.Is(err, io.ErrUnexpectedEOF): // readers take that for a short body of a client
		err = errors.New("the site has sent fewer bytes than the version has")
	}
	if err != nil && err != io.EOF {
		d.err = sourceError{err}
		return 0, d.err
	}
	if d.sum != nil {
		d.sum.Write(p[:n])
	}
	return n, err
}
