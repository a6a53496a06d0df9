package importer

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"
	"strings"

	"cairn/s3api/objects"
	"cairn/server/migration/settings"
	"cairn/server/replication/s3dest"
	"cairn/storage"
)

// writeBackMatch says whether a version in the old store is the copy of one in cairn. Its mark alone does not prove
// that: some clients keep an object's metadata when they replace its data.
type writeBackMatch int

const (
	notWrittenBack    writeBackMatch = iota
	likelyWrittenBack                // cairn no longer has the marked version, or the data cannot be read
	certainlyWrittenBack
)

// matchWriteBack judges a version, and reads its data if the headers do not decide. That is at most one request's worth
// of the write-back, 64 MiB.
func (s *Service) matchWriteBack(ctx context.Context, src *source, b *objects.Bucket, a *objectResponse) (writeBackMatch, error) {
	verdict, ifMD5, err := s.matchWriteBackByHeaders(ctx, src, b, a)
	if err != nil || ifMD5 == "" {
		return verdict, err
	}
	read, err := src.get(ctx, a.versionRef, objects.FetchRequest{Data: true, Length: a.size}, a.size)
	if isTemporary(err) {
		return notWrittenBack, err
	} else if err != nil {
		return likelyWrittenBack, ctx.Err()
	}
	defer read.close()
	if read.etag() != a.etag() { // it was replaced meanwhile
		return likelyWrittenBack, nil
	}
	sum := md5.New()
	if _, err := io.Copy(sum, read.data()); err != nil || !strings.EqualFold(hex.EncodeToString(sum.Sum(nil)), ifMD5) {
		return notWrittenBack, err
	}
	return verdict, nil
}

// matchWriteBackByHeaders judges a version without its data. If ifMD5 is not empty, the verdict holds only for data
// with this hash: not every store has MD5s as its ETags.
func (s *Service) matchWriteBackByHeaders(ctx context.Context, src *source, b *objects.Bucket, a *objectResponse) (verdict writeBackMatch, ifMD5 string, err error) {
	of, _ := s3dest.MarkedVersion(a.key, a.header)
	if of.IsNull() {
		return notWrittenBack, "", nil
	}
	row, err := s.version(ctx, b, storage.Key(a.key), uint64(of.Seq))
	if err != nil {
		return notWrittenBack, "", err
	}
	sent, known := s3dest.MarkedContent(a.header)
	if verdict = likelyWrittenBack; row != nil && row.Nonce == of.Nonce {
		verdict, sent, known = certainlyWrittenBack, s3dest.ContentOf(row), true
	}
	switch {
	case !known:
	case a.size != int64(sent.Size):
		return notWrittenBack, "", nil
	case a.size == 0, strings.EqualFold(a.etag(), sent.ETag):
	case !sent.IsMultipart():
		return verdict, sent.ETag, nil
	case src.product != settings.MinIO && src.product != settings.AWS: // their ETags of multipart objects are known
	case partsOf(a.etag()) == 0, partsOf(sent.ETag) > 0 && a.header.Get(encryptionHeader) == "":
		return notWrittenBack, "", nil
	}
	return verdict, "", nil
}
