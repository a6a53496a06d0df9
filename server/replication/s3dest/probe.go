package s3dest

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/replication/site"
)

const (
	probePrefix = "cairn-probe-"
	// probeRetention replaces a bucket's default retention, so that the probe can remove its objects.
	probeRetention = 5 * time.Second
	cleanupTimeout = 2 * client.LongPatience
	wrongETag      = `"00000000000000000000000000000000"`
)

// Features that only the habits of some stores have made necessary. See test/testkit/provider.
const (
	featureUnlisted = "unlisted-parts"  // an upload can be completed without one of its parts
	featureHeader   = "header:"         // followed by its name: an object keeps this header
	featureNoHeader = "without-header:" // followed by its name: an object has this header only if it was given one
)

// errIgnored means that a store has accepted a feature and not applied it.
var errIgnored = errors.New("the site has ignored a part of the request")

// prober tries the features of a store. Its rejects grow as it finds them.
type prober struct {
	bucket
	root   string // prefix of all its keys
	prefix string // of the keys of the present test
	trials int
	etag   string // of an upload
	data   *payload
	locked bool // the bucket has a default retention
	// bare has the headers of an object that was given none.
	bare http.Header

	created []object // to remove
	uploads []*multipart
}

// object is a version or delete marker at the destination.
type object struct{ key, version string }

// Probe tries the features of a store with small objects of its own in a bucket, and removes these. It returns the
// features that the store rejects or ignores, for site.Site.Rejects. It returns an error if the store cannot be a
// destination at all, or if the credentials lack a permission: that says nothing about a feature, unless the
// link's site already lists it as rejected.
func Probe(ctx context.Context, link *site.Link, name string) (rejects []string, err error) {
	b := bucket{link: link.WithPatience(client.LongPatience), name: name, scratch: true}
	p := &prober{bucket: b, root: probePrefix + strings.ToLower(rand.Text()) + "/", data: payloadOf([]byte("cairn tests this store"))}
	if _, err := p.checkReachable(ctx); err != nil {
		return nil, fmt.Errorf("cannot list bucket %s: %w", name, err)
	}
	defer func() {
		if left := p.cleanUp(ctx); left != nil {
			rejects, err = nil, errors.Join(err, fmt.Errorf("cannot remove the test objects %s/%s*: allow s3:DeleteObject and s3:DeleteObjectVersion there, and delete them: %w", name, p.root, left))
		}
	}()
	if err := p.try(ctx, featureLocks, p.testLocks); err != nil {
		return nil, err
	}
	p.prefix = p.root
	if err := p.testBasics(ctx); err != nil {
		return nil, fmt.Errorf("cannot store an object with metadata in bucket %s: %w", name, err)
	}
	if err := p.tryUploads(ctx); err != nil {
		return nil, err
	}
	for _, t := range p.remainingTests() {
		if err := p.try(ctx, t.feature, t.run); err != nil {
			return nil, err
		}
	}
	return p.rejects, nil
}

type featureTest struct {
	feature string
	run     func(context.Context) error
}

// Features returns the names of the features that Probe tries.
func Features() []string {
	names := []string{featureLocks, featureMultipart, featureUnlisted}
	for _, t := range (&prober{}).remainingTests() {
		names = append(names, t.feature)
	}
	return names
}

// remainingTests returns the tests that follow those of locks and uploads.
func (p *prober) remainingTests() []featureTest {
	trials := []featureTest{
		{featureChecksums, p.testChecksums}, {featureETags, p.testETags}, {featureTags, p.testTagging}, {featurePathKeys, p.testPathKeys},
		{featureIfPut, p.testConditionalPut}, {featureIfComplete, p.testConditionalComplete}, {featureIfDelete, p.testConditionalDelete},
		{featureEncryption, p.headerTest(encryptionHeader, "AES256")}, {featureRedirects, p.headerTest(redirectHeader, "/elsewhere")},
	}
	for _, class := range []string{"REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"} {
		trials = append(trials, featureTest{featureClass + class, p.headerTest(classHeader, class)})
	}
	for _, h := range [][2]string{{"Cache-Control", "max-age=1"}, {"Content-Disposition", "inline"}, {"Content-Language", "en"}, {"Expires", "Tue, 01 Jan 2030 00:00:00 GMT"}} {
		trials = append(trials, featureTest{featureHeader + h[0], p.headerTest(h[0], h[1])},
			featureTest{featureNoHeader + h[0], func(context.Context) error { return expect(p.bare[h[0]] == nil, nil) }})
	}
	return trials
}

// tryUploads finds out whether the store accepts uploads, and where their label can be.
func (p *prober) tryUploads(ctx context.Context) error {
	before := slices.Clone(p.rejects)
	if err := p.try(ctx, featureMultipart, p.testMultipart); err != nil || p.supports(featureMultipart) {
		return err
	}
	p.rejects = append(slices.Clip(before), featureUnlisted)
	err := p.try(ctx, featureMultipart, p.testMultipart)
	if !p.supports(featureMultipart) {
		p.rejects = append(before, featureMultipart)
	}
	return err
}

// try records whether the store has a feature. It returns an error if the response does not show that.
func (p *prober) try(ctx context.Context, feature string, run func(context.Context) error) error {
	p.trials++
	p.prefix = fmt.Sprint(p.root, p.trials, "-")
	err := run(ctx)
	e := client.AsError(err)
	// A store or proxy that shortens a path computes another signature.
	denied := e != nil && e.Status == http.StatusForbidden && !e.Temporary() && feature != featurePathKeys
	switch {
	case err == nil:
	case errors.Is(err, errIgnored), e != nil && !denied && !isTemporary(err), denied && slices.Contains(p.link.Site.Rejects, feature):
		p.rejects = append(p.rejects, feature)
	case denied:
		return fmt.Errorf("cannot test %s in bucket %s; to replicate without that feature, register the site with --without %[1]s: %[3]w", feature, p.name, err)
	default:
		return fmt.Errorf("cannot test %s in bucket %s: %w", feature, p.name, err)
	}
	return nil
}

// conflictsWithItself reports whether a write has failed because its own earlier attempt had arrived. No other client
// writes the probe's keys.
func conflictsWithItself(err error) bool { return wasRepeated(err) && isWriteConflict(err) }

func expect(ok bool, err error) error {
	if err == nil && !ok {
		return errIgnored
	}
	return err
}

// expectRefused returns nil if a write with a false condition has failed as it must.
func expectRefused(err error) error {
	if statusOf(err) == http.StatusPreconditionFailed {
		return nil
	}
	return cmp.Or(err, errIgnored)
}

// createHeaders returns the headers of a new object.
func (p *prober) createHeaders(ctx context.Context, header http.Header) (http.Header, error) {
	h := http.Header{}
	if maps.Copy(h, header); !p.locked {
		return h, nil
	}
	now, err := p.checkReachable(ctx)
	h.Set(modeHeader, governance)
	h.Set(untilHeader, now.Add(probeRetention).UTC().Format(time.RFC3339))
	return h, err
}

// recordCreated remembers what a successful write has created.
func (p *prober) recordCreated(key string, response http.Header) {
	if o := (object{key, response.Get("X-Amz-Version-Id")}); !slices.Contains(p.created, o) {
		p.created = append(p.created, o)
	}
}

// store writes an object of the probe and reads it back.
func (p *prober) store(ctx context.Context, name string, header http.Header) (*remoteObject, error) {
	header, err := p.createHeaders(ctx, header)
	if err != nil {
		return nil, err
	}
	got, _, err := p.do(ctx, p.data.request(p.prefix+name, "", header))
	if err != nil {
		return nil, err
	}
	p.recordCreated(p.prefix+name, got)
	r, err := p.head(ctx, p.prefix+name)
	return r, expect(r != nil, err)
}

// storeParts writes an object of the probe as an upload with one part, which it finds again as a sender would.
func (p *prober) storeParts(ctx context.Context, name string, checksums bool, condition http.Header) (*remoteObject, error) {
	b, key := p.bucket, p.prefix+name
	if !checksums {
		b.rejects = append(slices.Clip(b.rejects), featureChecksums)
	}
	header, err := p.createHeaders(ctx, nil)
	if err != nil {
		return nil, err
	}
	u, err := b.beginUpload(ctx, key, header, 1)
	if u != nil {
		p.uploads = append(p.uploads, u)
	}
	if err != nil {
		return nil, err
	}
	if err := b.listParts(ctx, u); err != nil {
		return nil, err
	}
	first, err := b.putPart(ctx, u, 1, p.data)
	if err == nil {
		_, err = b.complete(ctx, u, []part{first}, condition)
	}
	if completed := wasRepeated(err) && client.HasCode(err, "NoSuchUpload"); err != nil && !completed {
		return nil, err
	}
	r, err := p.head(ctx, key)
	if r != nil {
		p.recordCreated(key, r.header)
	}
	return r, expect(r != nil && r.hasSize(uint64(p.data.size)), err)
}

// testLocks asks for the bucket's configuration instead of locking an object: this bucket may have none, and another
// one may.
func (p *prober) testLocks(ctx context.Context) error {
	lock, err := p.lockConfig(ctx)
	p.locked = lock.DefaultMode != ""
	return err
}

func (p *prober) testBasics(ctx context.Context) error {
	r, err := p.store(ctx, "basics", http.Header{markHeader: {"test"}})
	if err != nil {
		return err
	}
	p.bare = r.header
	return expect(r.header.Get(markHeader) == "test", nil)
}

// headerTest returns a test of a header that the store must keep.
func (p *prober) headerTest(name, value string) func(context.Context) error {
	return func(ctx context.Context) error {
		r, err := p.store(ctx, strings.ToLower(name), http.Header{name: {value}})
		return expect(r != nil && r.header.Get(name) == value, err)
	}
}

func (p *prober) testMultipart(ctx context.Context) error {
	if _, err := p.findUpload(ctx, p.prefix+"parts", nil); err != nil {
		return err
	}
	r, err := p.storeParts(ctx, "parts", false, nil)
	if err == nil {
		p.etag = r.etag
	}
	return err
}

func (p *prober) testChecksums(ctx context.Context) error {
	_, err := p.store(ctx, "checksum", http.Header{checksumHeader: {p.data.checksum()}})
	if err == nil && p.supports(featureMultipart) {
		_, err = p.storeParts(ctx, "checksum-parts", true, nil)
	}
	return err
}

func (p *prober) testETags(ctx context.Context) error {
	r, err := p.store(ctx, "etag", nil)
	if err := expect(r != nil && strings.Trim(r.etag, `"`) == hex.EncodeToString(p.data.md5), err); err != nil || !p.supports(featureMultipart) {
		return err
	}
	sum := md5.Sum(p.data.md5)
	return expect(strings.Trim(p.etag, `"`) == hex.EncodeToString(sum[:])+"-1", nil)
}

func (p *prober) testTagging(ctx context.Context) error {
	want := encodeTags([]*metapb.KV{{Name: "cairn", Value: "a test"}})
	r, err := p.store(ctx, "tags", http.Header{"X-Amz-Tagging": {want}})
	if err != nil {
		return err
	}
	tags, err := p.tags(ctx, p.prefix+"tags", r)
	return expect(encodeTags(tags) == want, err)
}

// testPathKeys tries keys that stay below the probe's prefix even if the store takes them for paths.
func (p *prober) testPathKeys(ctx context.Context) error {
	for _, name := range []string{"path//a", "path/./b", "path/x/../c"} {
		if _, err := p.store(ctx, name, nil); err != nil {
			return err
		}
		listed := false
		err := p.list(ctx, client.ListQuery{Prefix: p.root}, func(key string) bool {
			listed = key == p.prefix+name
			return !listed
		})
		if err := expect(listed, err); err != nil {
			return err
		}
	}
	return nil
}

// testConditions tries both conditions with a kind of write, each when it is true and when it is false.
func (p *prober) testConditions(ctx context.Context, name string, write func(http.Header) (*remoteObject, error)) error {
	absent := http.Header{"If-None-Match": {"*"}}
	succeed := func(condition http.Header) (*remoteObject, error) {
		r, err := write(condition)
		if conflictsWithItself(err) {
			r, err = p.head(ctx, p.prefix+name)
		}
		return r, expect(r != nil, err)
	}
	r, err := succeed(absent)
	if err == nil {
		_, err = succeed(http.Header{"If-Match": {r.etag}})
	}
	if err != nil {
		return err
	}
	for _, condition := range []http.Header{absent, {"If-Match": {wrongETag}}} {
		_, err := write(condition)
		if err := expectRefused(err); err != nil {
			return err
		}
	}
	if err := p.delete(ctx, name, nil); err != nil {
		return err
	}
	_, err = succeed(absent) // a delete marker must count as no object
	return err
}

func (p *prober) testConditionalPut(ctx context.Context) error {
	return p.testConditions(ctx, "if-put", func(h http.Header) (*remoteObject, error) { return p.store(ctx, "if-put", h) })
}

func (p *prober) testConditionalComplete(ctx context.Context) error {
	if !p.supports(featureMultipart) {
		return errIgnored
	}
	return p.testConditions(ctx, "if-parts", func(h http.Header) (*remoteObject, error) { return p.storeParts(ctx, "if-parts", false, h) })
}

func (p *prober) testConditionalDelete(ctx context.Context) error {
	r, err := p.store(ctx, "if-delete", nil)
	if err == nil {
		err = expectRefused(p.delete(ctx, "if-delete", http.Header{"If-Match": {wrongETag}}))
	}
	if err != nil {
		return err
	}
	if err := p.delete(ctx, "if-delete", http.Header{"If-Match": {r.etag}}); !conflictsWithItself(err) {
		return err
	}
	r, err = p.head(ctx, p.prefix+"if-delete")
	return expect(r == nil, err)
}

func (p *prober) delete(ctx context.Context, name string, condition http.Header) error {
	got, _, err := p.do(ctx, &site.Request{Method: http.MethodDelete, Key: p.prefix + name, Header: condition})
	if err == nil {
		p.recordCreated(p.prefix+name, got)
	}
	return err
}

// findLost notes the versions, delete markers and uploads that attempts without a response have created, as far as
// listings show them. Not every store or user can list them.
func (p *prober) findLost(ctx context.Context) {
	type listed struct {
		Key    string
		ID     string `xml:"VersionId"`
		Upload string `xml:"UploadId"`
	}
	var out struct{ Version, DeleteMarker, Upload []listed }
	for _, listing := range []string{"versions=", "uploads="} {
		_, _ = p.doXML(ctx, &site.Request{Method: http.MethodGet, Query: listing + "&prefix=" + sigv4.EscapeQuery(p.root)}, &out)
	}
	for _, v := range append(out.Version, out.DeleteMarker...) {
		known := v.ID == "null" && slices.Contains(p.created, object{key: v.Key}) // its ID would need another permission
		if strings.HasPrefix(v.Key, p.root) && !known {
			p.recordCreated(v.Key, http.Header{"X-Amz-Version-Id": {v.ID}})
		}
	}
	for _, u := range out.Upload {
		known := slices.ContainsFunc(p.uploads, func(own *multipart) bool { return own.id == u.Upload })
		if strings.HasPrefix(u.Key, p.root) && !known {
			p.uploads = append(p.uploads, &multipart{key: u.Key, id: u.Upload})
		}
	}
}

// cleanUp removes the probe's uploads, versions and delete markers, even if ctx has ended. It returns the first error.
func (p *prober) cleanUp(ctx context.Context) (first error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	failed := func(err error) bool { return err != nil && statusOf(err) != http.StatusNotFound }
	p.findLost(ctx)
	for _, u := range p.uploads {
		if err := p.abort(ctx, u); failed(err) {
			first = cmp.Or(first, err)
		}
	}
	if p.locked && len(p.created) > 0 {
		time.Sleep(probeRetention + time.Second)
	}
	for _, o := range p.created {
		r := &site.Request{Method: http.MethodDelete, Key: o.key}
		if o.version != "" {
			r.Query = "versionId=" + sigv4.EscapeQuery(o.version)
		}
		_, _, err := p.do(ctx, r)
		if statusOf(err) == http.StatusNotImplemented && r.Query != "" { // Cloudflare R2 returns version IDs, but accepts none
			_, _, err = p.do(ctx, &site.Request{Method: http.MethodDelete, Key: o.key})
		}
		if failed(err) {
			first = cmp.Or(first, err)
		}
	}
	return first
}
