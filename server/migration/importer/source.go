package importer

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/migration/settings"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
)

const (
	documentBytesMax = 32 << 20 // a page of 1,000 versions with their metadata
	// skewMinMS is the smallest difference between the clocks that responses can show: their dates have whole seconds.
	skewMinMS = 2000
)

// source is the old store. It only reads from it. It is safe for concurrent use.
type source struct {
	link     *site.Link
	product  string
	id       string    // see identify
	started  time.Time // of the import
	identity identity
	nowMS    func() int64

	skewMS   atomic.Int64              // how far its clock is ahead
	cutoffMS atomic.Int64              // see job
	switched atomic.Bool               // see job
	traits   sync.Map                  // *traits by bucket
	failed   atomic.Pointer[time.Time] // when a request last found it unreachable
}

func newSource(link *site.Link, product string, nowMS func() int64) *source {
	return &source{link: link, product: product, nowMS: nowMS, identity: identity{lock: semaphore.NewWeighted(1)}}
}

// sourceError is an error of the old store, or of the connection to it.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }

func isSourceError(err error) bool { return errors.As(err, &sourceError{}) }

// isTemporary reports whether an error of the old store usually ends by itself.
func isTemporary(err error) bool {
	e := client.AsError(err)
	return isSourceError(err) && !errors.As(err, new(*missingError)) && (e == nil || e.Temporary())
}

func wrapSourceError(err error) error {
	if err == nil {
		return nil
	}
	if bareNotFound(err) {
		err = &site.Error{Status: http.StatusBadGateway, Message: "a proxy has responded with 404 in its place", Header: client.AsError(err).Header}
	}
	return sourceError{err}
}

// bareNotFound reports whether nothing shows that a 404 comes from an S3 store. Some proxies respond so while the store
// behind them is down.
func bareNotFound(err error) bool {
	e := client.AsError(err)
	return e != nil && e.Status == http.StatusNotFound && e.Code == "" && e.Header.Get("X-Amz-Request-Id") == "" && e.Header.Get("X-Amz-Delete-Marker") == ""
}

// isAfterCutoff reports whether an entry was written after a cutoff, which is 0 if there is none.
func (src *source) isAfterCutoff(e *entry, cutoffMS int64) bool {
	return cutoffMS != 0 && e.modifiedMS-src.skewMS.Load() >= cutoffMS
}

// hasClients reports whether clients may still use the old store. Before format 4, the switch has no cutoff.
func (src *source) hasClients() bool {
	return !src.switched.Load() || src.nowMS() < src.cutoffMS.Load()
}

// observeDate learns the old store's time from the response to a request that began at a time.
func (src *source) observeDate(header http.Header, began time.Time) {
	date, err := http.ParseTime(header.Get("Date"))
	took := time.Since(began).Milliseconds()
	skew := date.UnixMilli() + 500 - (src.nowMS() - took/2)
	if err != nil || max(skew, -skew) < took { // the delay could explain it
		return
	}
	if max(skew, -skew) <= skewMinMS {
		skew = 0
	}
	src.skewMS.Store(skew)
}

// open sends a request. The caller must close the body of the response.
func (src *source) open(ctx context.Context, r *site.Request) (resp *http.Response, err error) {
	if err := src.stillReplaced(ctx); err != nil {
		return nil, err
	}
	began := time.Now()
	if resp, err = src.link.Open(ctx, r); err == nil {
		src.observeDate(resp.Header, began)
	}
	if r.Method == http.MethodHead && bareNotFound(err) { // only the response to a GET has an error code
		get := *r
		get.Method = http.MethodGet
		if resp, err = src.open(ctx, &get); err == nil {
			_ = resp.Body.Close() // the headers are those of a HEAD
			resp.Body = http.NoBody
		}
		return resp, err
	}
	return resp, wrapSourceError(err)
}

// getXML sends a GET request and decodes the response into out. That does not count against the bandwidth limit.
func (src *source) getXML(ctx context.Context, r *site.Request, out any) error {
	if err := src.stillReplaced(ctx); err != nil {
		return err
	}
	r.Method = http.MethodGet
	began := time.Now()
	header, body, err := src.link.Do(ctx, r, documentBytesMax)
	if err != nil {
		return wrapSourceError(err)
	}
	src.observeDate(header, began)
	if err := xml.Unmarshal(body, out); err != nil {
		return sourceError{&malformedError{err}}
	}
	return nil
}

// malformedError means that a response is not the expected document.
type malformedError struct{ err error }

func (e *malformedError) Error() string {
	return fmt.Sprintf("the response is not an S3 document: check that the endpoint is the S3 address (%v)", e.err)
}

// buckets returns the names of all buckets.
func (src *source) buckets(ctx context.Context) (names []string, err error) {
	for query := ""; ; {
		var page struct {
			XMLName           xml.Name `xml:"ListAllMyBucketsResult"`
			Names             []string `xml:"Buckets>Bucket>Name"`
			ContinuationToken string
		}
		if err := src.getXML(ctx, &site.Request{Query: query}, &page); err != nil {
			return nil, err
		}
		names = append(names, page.Names...)
		next := "continuation-token=" + sigv4.EscapeQuery(page.ContinuationToken)
		if page.ContinuationToken == "" || next == query {
			slices.Sort(names)
			return slices.Compact(names), nil
		}
		query = next
	}
}

// versioning returns the versioning state of a bucket.
func (src *source) versioning(ctx context.Context, bucket string) (metapb.Versioning, error) {
	var doc struct{ Status string }
	err := src.getXML(ctx, &site.Request{Bucket: bucket, Query: "versioning="}, &doc)
	switch {
	case isUnsupported(err):
		return metapb.Versioning_VERSIONING_NEVER, nil
	case doc.Status == "Enabled":
		return metapb.Versioning_VERSIONING_ENABLED, nil
	case doc.Status == "Suspended":
		return metapb.Versioning_VERSIONING_SUSPENDED, nil
	}
	return metapb.Versioning_VERSIONING_NEVER, err
}

// isUnsupported reports whether the old store does not have an operation.
func isUnsupported(err error) bool {
	return client.HasStatus(err, http.StatusNotImplemented, http.StatusMethodNotAllowed)
}

// versionRef names a version in the old store.
type versionRef struct {
	bucket, key string
	id          string // "" is the current version
}

// refOf returns the name of an imported version in the old store.
func (src *source) refOf(bucket, key string, row *metapb.ObjectRow) versionRef {
	r := versionRef{bucket, key, row.Origin.VersionId}
	if row.NullVersion && !src.traitsOf(bucket).unversioned.Load() {
		r.id = "null"
	}
	return r
}

// request returns a request for a version. query is empty or encoded.
func (r versionRef) request(method, query string) *site.Request {
	if r.id != "" {
		query = strings.TrimPrefix(query+"&versionId="+sigv4.EscapeQuery(r.id), "&")
	}
	return &site.Request{Method: method, Bucket: r.bucket, Key: r.key, Query: query, Header: http.Header{}}
}

// objectResponse is the old store's response to a GET or HEAD.
type objectResponse struct {
	versionRef
	header         http.Header
	body           io.ReadCloser
	offset, length int64 // of the bytes that it covers
	size           int64 // of the version
}

// get reads a version, or some of its bytes. The caller must close the response.
func (src *source) get(ctx context.Context, r versionRef, f objects.FetchRequest, size int64) (*objectResponse, error) {
	method, query := http.MethodHead, ""
	if f.Data {
		method = http.MethodGet
	}
	if f.Part > 0 {
		query = "partNumber=" + strconv.Itoa(f.Part)
	}
	req := r.request(method, query)
	if f.Part == 0 && f.Data && f.Length != size {
		req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", f.Offset, f.Offset+f.Length-1))
	} else if f.Part == 0 {
		req.Header.Set("X-Amz-Checksum-Mode", "ENABLED")
	}
	if k := f.Customer; k != nil {
		sum := md5.Sum(k[:])
		req.Header.Set(customerHeader+"Algorithm", "AES256")
		req.Header.Set(customerHeader+"Key", base64.StdEncoding.EncodeToString(k[:]))
		req.Header.Set(customerHeader+"Key-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	resp, err := src.open(ctx, req)
	if r.id == "null" && client.HasStatus(err, http.StatusBadRequest, http.StatusNotImplemented) && !needsKey(err) {
		r.id = "" // a store without versions. The caller compares the response with its row
		return src.get(ctx, r, f, size)
	}
	if r.id == "null" && client.HasStatus(err, http.StatusNotFound) && src.mayMissNull() {
		switch a, failed := src.get(ctx, versionRef{r.bucket, r.key, ""}, f, size); {
		case failed == nil && a.version() == "":
			return a, nil
		case failed == nil:
			a.close()
		case isTemporary(failed):
			err = failed
		}
	}
	if err != nil {
		return nil, err
	}
	a := &objectResponse{versionRef: r, header: resp.Header, body: resp.Body, length: resp.ContentLength, size: resp.ContentLength}
	var last int64
	if n, _ := fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-%d/%d", &a.offset, &last, &a.size); n == 3 {
		a.length = last + 1 - a.offset
	} else if resp.ContentLength < 0 { // the length is checked while the body is read
		a.length, a.size = size, size
	}
	return a, nil
}

// mayMissNull reports whether the store may list the ID null for a current version that it finds only without an ID, as
// the Versity gateway does.
func (src *source) mayMissNull() bool {
	return src.product != settings.MinIO && src.product != settings.AWS
}

// head is get without the data.
func (src *source) head(ctx context.Context, r versionRef) (*objectResponse, error) {
	a, err := src.get(ctx, r, objects.FetchRequest{}, 0)
	if err == nil {
		a.close()
	}
	return a, err
}

func (a *objectResponse) close() { _ = a.body.Close() } // nothing was written to it

func (a *objectResponse) etag() string { return strings.Trim(a.header.Get("ETag"), `"`) }

// version returns the ID of the version that the old store has returned; "" for a null version.
func (a *objectResponse) version() string {
	return normalizeVersionID(a.header.Get("X-Amz-Version-Id"))
}

func normalizeVersionID(id string) string {
	if id == "null" {
		return ""
	}
	return id
}

// mayMatch reports whether the response is about this version, as far as its ID, size and date show.
func (a *objectResponse) mayMatch(row *metapb.ObjectRow) bool {
	if row.DeleteMarker || a.size != int64(row.Size) {
		return false
	}
	if !row.NullVersion { // not every store repeats the ID that it was asked for
		return a.version() == row.Origin.VersionId || a.version() == "" && a.id == row.Origin.VersionId
	}
	date, err := http.ParseTime(a.header.Get("Last-Modified"))
	redated := a.id == "null" && row.NoncurrentMs != 0 && a.etag() == row.Etag // see entry.same
	return a.version() == "" && (err != nil || redated || date.Sub(time.UnixMilli(row.ModifiedMs)).Abs() < time.Second)
}

// entry returns the version of a response as a listing would show it, but with a date in whole seconds.
func (a *objectResponse) entry() entry {
	date, _ := http.ParseTime(a.header.Get("Last-Modified"))
	return entry{
		key: a.key, id: cmp.Or(a.version(), normalizeVersionID(a.id)), latest: a.id == "", modifiedMS: max(date.UnixMilli(), 1), size: a.size, etag: a.etag(),
		class: a.header.Get("X-Amz-Storage-Class"),
	}
}

// matches reports whether the response is certainly about this version.
func (a *objectResponse) matches(row *metapb.ObjectRow) bool {
	return a.mayMatch(row) && (!row.NullVersion || a.etag() == row.Etag)
}

// marked reports whether cairn has written the version.
func (a *objectResponse) marked() bool { return a.markedSeq() != 0 }

// markedSeq returns the number of the version in cairn of which this one is marked as a copy, or 0.
func (a *objectResponse) markedSeq() uint64 {
	of, _ := s3dest.MarkedVersion(a.key, a.header)
	return uint64(of.Seq)
}

// needsKey reports whether the old store says that a version can only be read with its customer's key.
func needsKey(err error) bool {
	e := client.AsError(err)
	if e == nil || e.Status != http.StatusBadRequest {
		return false
	}
	text := strings.ToLower(e.Message + e.Header.Get("X-Minio-Error-Desc"))
	return strings.Contains(text, "encrypt") || strings.Contains(text, "sse-c")
}

// tags returns the tags of the version of a response.
func (src *source) tags(ctx context.Context, a *objectResponse) (tags []*metapb.KV, err error) {
	count := a.header.Get("X-Amz-Tagging-Count")
	// Other stores may leave out the count although there are tags.
	counts := src.product == settings.MinIO || src.product == settings.AWS || strings.HasPrefix(a.header.Get("Server"), "cairn")
	if count == "0" || (count == "" && (counts || src.traitsOf(a.bucket).untagged.Load())) {
		return nil, nil
	}
	var doc struct {
		Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	r := a.versionRef
	if id := a.version(); id != "" {
		r.id = id
	}
	err = src.getXML(ctx, r.request(http.MethodGet, "tagging="), &doc)
	if r.id == "null" && client.HasStatus(err, http.StatusNotFound) && src.mayMissNull() {
		if found, failed := src.head(ctx, versionRef{r.bucket, r.key, ""}); failed == nil && found.version() == "" {
			err = src.getXML(ctx, found.request(http.MethodGet, "tagging="), &doc)
		}
	}
	if e := client.AsError(err); e != nil && e.Code == "NoSuchTagSet" {
		return nil, nil
	}
	if count == "" && isUnsupported(err) {
		src.traitsOf(a.bucket).untagged.Store(true)
		return nil, nil
	}
	for _, t := range doc.Tags {
		tags = append(tags, &metapb.KV{Name: t.Key, Value: t.Value})
	}
	return sortKVs(tags), err
}

// explainOptions is explain for a command that has just been given the old store's address and credentials.
func explainOptions(err error) error {
	if e := client.AsError(err); e != nil && e.Status == http.StatusForbidden && e.Code != "RequestTimeTooSkewed" {
		return invalid("the old store denies access (%s): specify its root credentials with --access-key and --secret-key-file", cmp.Or(e.Code, http.StatusText(e.Status)))
	}
	return invalid("%s", explain(err))
}

// explain returns an error of the old store with what to do about it.
func explain(err error) string {
	switch e := client.AsError(err); {
	case !isSourceError(err):
		return err.Error()
	case isMalformed(err), isReplaced(err), whyInaccessible(err) != "":
	case e == nil:
		return "the connection to the old store fails: " + ofOldStore(err)
	case e.Code == "ExpiredToken":
		return "the temporary credentials for the old store have expired: repeat the command that has started the import, with new ones"
	case e.Code == "RequestTimeTooSkewed":
		return "the clocks of the two stores differ too much: correct the wrong one"
	case e.Status == http.StatusForbidden && e.Code != "InvalidObjectState":
		return "the old store denies access (" + e.Response() +
			"): repeat 'cairn import start --endpoint URL --access-key KEY --secret-key-file FILE' with its root credentials"
	}
	return ofOldStore(err)
}

// ofOldStore returns the text of an error in which a response is called that of the old store, not of a site.
func ofOldStore(err error) string {
	e := client.AsError(err)
	if e == nil {
		return err.Error()
	}
	return strings.Replace(err.Error(), e.Error(), e.From("the old store"), 1)
}

// isMalformed reports whether a response was not the expected document.
func isMalformed(err error) bool { return errors.As(err, new(*malformedError)) }
