package model

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
)

func etagOf(data []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(data)) }

const wrongETag = `"0123456789abcdef0123456789abcdef"`

// drawData prefers the sizes at which the form of stored data changes. Some of the data can be compressed.
func (x *exactClient) drawData() []byte {
	large := draw(x.call, 128<<10-1, 128<<10, shardedBytes, shardedBytes, draw(x.call, 1<<20, 1_100_000, 2_200_000))
	size := draw(x.call, 0, 100, 100, 1024, 1025, 5_000, 70_000, large, large, large)
	pattern := content(x.ref.uniqueSize(draw(x.call, size, size, 100)))
	return bytes.Repeat(pattern, 1+size/len(pattern))[:size]
}

func (x *exactClient) drawRetention() retention {
	return retention{x.created.Add(draw[time.Duration](x.call, 100, 200, 300) * time.Hour).Truncate(time.Second).UTC(), draw(x.call, true, false)}
}

func (x *exactClient) drawAttributes() attributes {
	a := attributes{
		contentType: draw(x.call, "text/plain", "image/png"), metadata: draw(x.call, "", "1", "2"), tag: draw(x.call, "", "x", "y"),
		class: draw(x.call, "STANDARD", "STANDARD", "STANDARD", draw(x.call, "STANDARD", "STANDARD_IA", "GLACIER")),
	}
	if a.hold = x.locks && x.random.IntN(6) == 0; x.locks && x.random.IntN(4) == 0 {
		a.retention = x.drawRetention()
	}
	return a
}

func (r retention) mode() string {
	if r.compliance {
		return "COMPLIANCE"
	}
	return "GOVERNANCE"
}

func (a attributes) header() map[string]string {
	h := map[string]string{"Content-Type": a.contentType, "X-Amz-Storage-Class": a.class}
	if a.metadata != "" {
		h["X-Amz-Meta-N"] = a.metadata
	}
	if a.tag != "" {
		h["X-Amz-Tagging"] = "n=" + a.tag
	}
	if a.hold {
		h["X-Amz-Object-Lock-Legal-Hold"] = "ON"
	}
	if r := a.retention; !r.until.IsZero() {
		h["X-Amz-Object-Lock-Mode"], h["X-Amz-Object-Lock-Retain-Until-Date"] = r.mode(), r.until.Format(time.RFC3339)
	}
	return h
}

// addCondition may add a condition to a write, and returns the status that the write must get.
func (x *exactClient) addCondition(r request) int {
	current := x.current(r.key)
	switch other := x.drawVersion(r.key); x.random.IntN(6) {
	case 0:
		r.header["If-None-Match"] = "*"
		return cmp.Or(statusIf(current != nil, http.StatusPreconditionFailed), http.StatusOK)
	case 1:
		if r.header["If-Match"] = wrongETag; other != nil && !other.marker {
			r.header["If-Match"] = other.etag
		}
		if current == nil {
			return http.StatusNotFound
		}
		return cmp.Or(statusIf(current.etag != r.header["If-Match"], http.StatusPreconditionFailed), http.StatusOK)
	}
	return http.StatusOK
}

// create sends a request that makes v the newest version, and reports whether it has done so.
func (x *exactClient) create(r request, v *exactVersion, status int) bool {
	sent := time.Now()
	resp, ok := x.expect(r, status)
	if ok && r.header["X-Amz-Copy-Source"] != "" {
		x.require(x.checkCopied(resp, v.data) > 0, "the copy to %q returns no checksum: %s", r.key, resp.body)
	}
	if ok {
		v.id = resp.versionID()
		x.recordVersion(r.eventName(), r.key, v, sent)
	}
	return ok
}

// checkCopied compares the digests in the result of a copy with the bytes, because a copy may take them over from its
// source. It returns the number of checksums.
func (x *exactClient) checkCopied(resp response, data []byte) (found int) {
	result := string(resp.body)
	x.require(strings.Contains(result, strings.Trim(etagOf(data), `"`)), "a copy returns %s, want the ETag %s", result, etagOf(data))
	for header, h := range checksums() {
		name := "Checksum" + strings.ToUpper(strings.TrimPrefix(header, "x-amz-checksum-"))
		if _, value, ok := strings.Cut(result, "<"+name+">"); ok {
			h.Write(data)
			want := base64.StdEncoding.EncodeToString(h.Sum(nil))
			x.require(strings.HasPrefix(value, want+"<"), "a copy returns %s, want the %s %s", result, name, want)
			found++
		}
	}
	return found
}

func (x *exactClient) recordVersion(event, key string, v *exactVersion, sent time.Time) {
	x.require((v.id != nullID) == (x.versioning == "Enabled"), "a new version of %q has the ID %s", key, v.id)
	if !v.marker || x.versioning != "" {
		x.expectEvent(event, key, v)
	} else if x.current(key) != nil {
		x.expectEvent("ObjectRemoved:Delete", key, v)
	}
	v.written = cmp.Or(v.written, sent)
	x.add(key, v, sent)
}

func (x *exactClient) put(key string) {
	v := &exactVersion{attributes: x.drawAttributes(), data: x.drawData()}
	v.etag = etagOf(v.data)
	r := request{method: http.MethodPut, key: key, header: v.header(), body: v.data}
	if len(v.data) > 0 {
		r.form = x.chooseForm(r.header)
	}
	x.create(r, v, x.addCondition(r))
}

// putInvalid sends an object or a part without the right credentials, or damages it on its way.
func (x *exactClient) putInvalid(key string) {
	r := request{method: http.MethodPut, key: key}
	if len(x.uploads) > 0 && draw(x.call, true, false) {
		r = x.uploads[0].part(1, nil)
	}
	r.body, r.form = content(draw(x.call, 1000, 5_000, shardedBytes)), x.chooseForm(nil)
	if x.random.IntN(4) == 0 {
		r.keys = draw(x.call, &sigv4.Keys{}, &sigv4.Keys{AccessKey: x.site.root.AccessKey, SecretKey: "wrong"})
		x.expect(r, http.StatusForbidden)
		return
	}
	r.form.onlySigned = (r.form.signature == signedBody || r.form.signature == signedChunks) && draw(x.call, true, false)
	r.wrapBody = func(body io.Reader) io.Reader {
		data, err := io.ReadAll(body)
		must(err)
		data[len(data)-500] ^= 1 // before any trailer
		return bytes.NewReader(data)
	}
	x.expect(r, http.StatusBadRequest, http.StatusForbidden)
}

// drawSource chooses the source of a copy. It returns nil if it has found none.
func (x *exactClient) drawSource(header map[string]string) (key string, v *exactVersion) {
	key = x.drawKey()
	if v = x.drawVersion(key); v == nil || v.marker {
		return "", nil
	}
	header["X-Amz-Copy-Source"] = x.name + "/" + strings.ReplaceAll(url.QueryEscape(key), "+", "%20")
	if v != x.current(key) || draw(x.call, true, false) {
		header["X-Amz-Copy-Source"] += "?versionId=" + v.id
	}
	return key, v
}

func (x *exactClient) copy(key string) {
	v := &exactVersion{attributes: x.drawAttributes()}
	r := request{method: http.MethodPut, key: key, header: v.header()}
	sourceKey, source := x.drawSource(r.header)
	if source == nil || len(source.parts) > 1 { // large copies would only cost time
		return
	}
	v.data, v.etag = source.data, etagOf(source.data)
	if r.header["X-Amz-Metadata-Directive"] = "REPLACE"; sourceKey != key && draw(x.call, true, false) {
		r.header["X-Amz-Metadata-Directive"], v.contentType, v.metadata = "COPY", source.contentType, source.metadata
	}
	if r.header["X-Amz-Tagging-Directive"] = "REPLACE"; draw(x.call, true, false) {
		r.header["X-Amz-Tagging-Directive"], v.tag = "COPY", source.tag
	}
	switch {
	case source.archived():
		x.expect(r, http.StatusForbidden)
	case x.random.IntN(6) == 0:
		condition := draw(x.call, [2]string{"If-Match", wrongETag}, [2]string{"If-None-Match", source.etag})
		r.header["X-Amz-Copy-Source-"+condition[0]] = condition[1]
		x.expect(r, http.StatusPreconditionFailed)
	default:
		x.create(r, v, x.addCondition(r))
	}
}

// drawBypass returns the header of a request that may bypass a retention in governance mode.
func (x *exactClient) drawBypass() (header map[string]string, bypass bool) {
	if x.locks && draw(x.call, true, false) {
		return map[string]string{"X-Amz-Bypass-Governance-Retention": "true"}, true
	}
	return nil, false
}

func (x *exactClient) delete(key string) {
	r := request{method: http.MethodDelete, key: key}
	v := x.drawVersion(key)
	if v == nil || draw(x.call, true, false) {
		if current := x.current(key); current != nil && x.random.IntN(3) == 0 {
			r.header = map[string]string{"If-Match": draw(x.call, current.etag, wrongETag)}
		}
		x.create(r, &exactVersion{marker: true}, cmp.Or(statusIf(r.header["If-Match"] == wrongETag, http.StatusPreconditionFailed), http.StatusNoContent))
		return
	}
	header, bypass := x.drawBypass()
	r.header, r.query = header, query("versionId", v.id)
	if resp, ok := x.expect(r, cmp.Or(statusIf(v.locked(bypass), http.StatusForbidden), http.StatusNoContent)); ok {
		x.require((resp.header.Get("X-Amz-Delete-Marker") == "true") == v.marker, "the delete of %q returns %v, want the marker %t", key, resp.header, v.marker)
		x.recordDelete(key, v)
	}
}

func (x *exactClient) recordDelete(key string, v *exactVersion) {
	x.remove(key, v.id)
	x.expectEvent("ObjectRemoved:Delete", key, v)
}

func (x *exactClient) deleteBatch(first string) {
	named, objects := map[string]*exactVersion{}, "" // nil: the key itself
	for _, key := range []string{first, x.drawKey(), x.drawKey()} {
		if _, repeated := named[key]; repeated {
			continue
		}
		object := element("Key", key)
		if named[key] = draw(x.call, nil, x.drawVersion(key), x.drawVersion(key)); named[key] != nil {
			object += element("VersionId", named[key].id)
		}
		objects += element("Object", object)
	}
	type result struct {
		Key, Code string
		MarkerID  string `xml:"DeleteMarkerVersionId"`
	}
	header, bypass := x.drawBypass()
	sent, r := time.Now(), request{method: http.MethodPost, header: header, query: query("delete", ""), body: []byte(element("Delete", objects))}
	results, _ := expectDocument[struct{ Deleted, Error []result }](x, r)
	for _, got := range slices.Concat(results.Deleted, results.Error) {
		if got.Code != "" && got.Code != "AccessDenied" {
			x.err, x.site.exact = &s3Error{status: http.StatusServiceUnavailable, Code: got.Code}, nil
		}
		v, ok := named[got.Key]
		delete(named, got.Key)
		locked := v != nil && v.locked(bypass)
		x.require(ok && locked == (got.Code != ""), "the delete of %s returns %+v, want locked to be %t", objects, got, locked)
		if v == nil {
			x.recordVersion("ObjectRemoved:DeleteMarkerCreated", got.Key, &exactVersion{marker: true, id: cmp.Or(got.MarkerID, nullID)}, sent)
		} else if !locked {
			x.recordDelete(got.Key, v)
		}
	}
	x.require(len(named) == 0, "the delete of %s has no result for %q", objects, sortedKeys(named))
}

// address returns the parameters that select a version. The current one need not be named.
func (x *exactClient) address(key string, v *exactVersion, pairs ...string) url.Values {
	if v != x.current(key) || draw(x.call, true, false) {
		pairs = append(pairs, "versionId", v.id)
	}
	return query(pairs...)
}

func (x *exactClient) changeTag(key string) {
	v, tag := x.drawVersion(key), draw(x.call, "", "x", "y")
	if v == nil || v.marker || v.tag == tag {
		return
	}
	r, event := request{method: http.MethodDelete, key: key, query: x.address(key, v, "tagging", "")}, "ObjectTagging:Delete"
	if tag != "" {
		r.method, r.body, event = http.MethodPut, []byte(element("Tagging", element("TagSet", tagElement(tag)))), "ObjectTagging:Put"
	}
	if _, ok := x.expect(r, http.StatusOK, http.StatusNoContent); ok {
		v.tag = tag
		x.expectEvent(event, key, v)
	}
}

func tagElement(value string) string {
	return element("Tag", element("Key", "n")+element("Value", value))
}

func (x *exactClient) changeLock(key string) {
	v := x.drawVersion(key)
	if !x.locks || v == nil || v.marker {
		return
	}
	r := request{method: http.MethodPut, key: key}
	if state := draw(x.call, "", "", "", "ON", "OFF"); state != "" {
		r.query, r.body = x.address(key, v, "legal-hold", ""), []byte(element("LegalHold", element("Status", state)))
		if _, ok := x.expect(r, http.StatusOK); ok {
			v.hold = state == "ON"
		}
		return
	}
	for range 2 { // the second retention meets the first
		next := x.drawRetention()
		header, bypass := x.drawBypass()
		r.header, r.query = header, x.address(key, v, "retention", "")
		r.body = []byte(element("Retention", element("Mode", next.mode())+element("RetainUntilDate", next.until.Format(time.RFC3339))))
		extends := next.compliance == v.retention.compliance && !next.until.Before(v.retention.until)
		if _, ok := x.expect(r, cmp.Or(statusIf(v.retained(bypass) && !extends, http.StatusForbidden), http.StatusOK)); ok {
			v.retention = next
		}
	}
}

// changeVersioning also tries to delete the bucket while it has versions.
func (x *exactClient) changeVersioning(key string) {
	if len(x.keys[key]) > 0 && x.site.faultless() {
		x.expect(request{method: http.MethodDelete}, http.StatusConflict)
	}
	if x.versioning == "" && x.random.IntN(10) > 0 { // there is no way back
		return
	}
	state := draw(x.call, "Enabled", "Enabled", "Suspended")
	r := request{method: http.MethodPut, query: query("versioning", ""), body: []byte(element("VersioningConfiguration", element("Status", state)))}
	if _, ok := x.expect(r, cmp.Or(statusIf(x.locks && state == "Suspended", http.StatusConflict), http.StatusOK)); ok {
		x.versioning = state
	}
}
