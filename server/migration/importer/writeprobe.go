package importer

import (
	"cmp"
	"context"
	"encoding/xml"
	"net/http"
	"slices"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/objects/rows"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
)

const (
	probeKey = "cairn-import-test"
	// unwritableKey is the row with writeSupport.unwritable of the last start. Earlier releases never read it.
	unwritableKey = rowPrefix + "unwritable"
	kindWriteBack = "write-back" // of a note
)

// writeSupport is what the old store accepts in writes. The site has one set of features for all buckets. It has those
// of any bucket, so that a bucket which lacks one fails its own writes, and does not weaken those of the others.
type writeSupport struct {
	encrypts, conditions bool
	unwritable           Notes // on the buckets that reject writes
}

// probeWrites tests the writes to each bucket. It fails if none accepts them.
func (src *source) probeWrites(ctx context.Context, buckets []string) (*writeSupport, error) {
	all := &writeSupport{}
	writable := false
	for _, bucket := range buckets {
		p := &writeProbe{src: src, bucket: bucket}
		rejection := p.run(ctx)
		if err := p.cleanUp(ctx); err != nil {
			return nil, invalid("a test has left an empty upload of %q in the bucket %q of the old store, because %s",
				probeKey, bucket, explain(err))
		}
		switch {
		case isTemporary(rejection):
			return nil, invalid("cairn cannot test the writes to the bucket %q, because %s", bucket, explain(rejection))
		case rejection != nil:
			why := "new writes cannot reach this bucket, because " + explain(rejection)
			all.unwritable.add(settings.Item{Kind: kindWriteBack, Name: bucket, Outcome: settings.Skipped, Why: why})
		default:
			writable = true
			all.encrypts = all.encrypts || p.encrypts
			all.conditions = all.conditions || p.conditions
		}
	}
	if !writable {
		return nil, invalid("the credentials cannot write to the old store, for example to the bucket %q: "+
			"use its root credentials, or add --no-write-back", buckets[0])
	}
	return all, nil
}

// recordUnwritable leaves the notes of a start for prepare.
func (s *Service) recordUnwritable(ctx context.Context, notes *Notes) error {
	return rows.Change(ctx, s.cfg.Meta, "import", func(t *rows.Tx) error { return t.Put(unwritableKey, notes) })
}

// writeProbe tests the writes to one bucket. It only starts an upload and aborts it, so no object appears there.
type writeProbe struct {
	src    *source
	bucket string

	uploads              []string // IDs
	encrypts, conditions bool
}

func (p *writeProbe) send(ctx context.Context, method, query string, header http.Header, body string) (http.Header, []byte, error) {
	r := &site.Request{Method: method, Bucket: p.bucket, Key: probeKey, Query: query, Header: header, Body: []byte(body), Idempotent: true}
	got, doc, err := p.src.link.Do(ctx, r, documentBytesMax)
	return got, doc, wrapSourceError(err)
}

func ofUpload(id string) string { return "uploadId=" + sigv4.EscapeQuery(id) }

func (p *writeProbe) run(ctx context.Context) error {
	isMinIO := p.src.product == settings.MinIO
	got, doc, err := p.send(ctx, http.MethodPost, "uploads=", http.Header{encryptionHeader: {"AES256"}}, "")
	// Some stores ignore the header. Of the others, MinIO does not confirm it in all releases.
	p.encrypts = err == nil && (got.Get(encryptionHeader) != "" || isMinIO)
	if isListingRejected(err) {
		_, doc, err = p.send(ctx, http.MethodPost, "uploads=", nil, "")
	}
	var upload struct{ UploadId string }
	if err != nil || xml.Unmarshal(doc, &upload) != nil || upload.UploadId == "" {
		return err
	}
	p.uploads = append(p.uploads, upload.UploadId)
	if p.conditions = isMinIO; isMinIO { // it would log an internal error
		return nil
	}
	// The upload has no such part, so this fails in any case. A store that ignores conditions can get them, too.
	const parts = `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"00000000000000000000000000000000"</ETag></Part>` +
		`</CompleteMultipartUpload>`
	_, _, err = p.send(ctx, http.MethodPost, ofUpload(upload.UploadId), http.Header{"If-None-Match": {"*"}}, parts)
	p.conditions = !isUnsupported(err)
	return nil
}

// cleanUp aborts the uploads, even if ctx has ended. That includes those whose response was lost, if it may list them.
func (p *writeProbe) cleanUp(ctx context.Context) (first error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), client.LongPatience)
	defer cancel()
	var listed struct {
		Upload []struct{ Key, UploadId string }
	}
	_ = p.src.getXML(ctx, &site.Request{Bucket: p.bucket, Query: "prefix=" + probeKey + "&uploads="}, &listed) // see above
	for _, u := range listed.Upload {
		if u.Key == probeKey && !slices.Contains(p.uploads, u.UploadId) {
			p.uploads = append(p.uploads, u.UploadId)
		}
	}
	for _, id := range p.uploads {
		if _, _, err := p.send(ctx, http.MethodDelete, ofUpload(id), nil, ""); !client.HasStatus(err, http.StatusNotFound) {
			first = cmp.Or(first, err)
		}
	}
	return first
}
