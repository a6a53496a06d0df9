package model

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// objectSize chooses among the forms of stored data: in the metadata, as copies, and as shards of one or two stripes.
func (c *call) objectSize() int {
	return c.ref.uniqueSize(oneOf(c, 100, 100, 5_000, 5_000, 140_000, 140_000, 140_000, 1_100_000))
}

// write sends a request that creates a version of the step's key, and records it.
func (c *call) write(v *version, r request) error {
	if c.site.name == oldStore && c.Bucket != importedBucket {
		return errSkip
	}
	v.bucket, v.key, v.origin, v.at = c.Bucket, c.Key, c.site.name, time.Now()
	r.bucket, r.key = c.Bucket, c.Key
	resp, err := c.site.send(r)
	if rejected(err) {
		return err
	}
	id := ""
	if err == nil {
		id = resp.versionID()
	}
	if c.ref.recordWrite(v, id); err == nil {
		c.site.expectEvent(r.eventName(), v)
	}
	if got := resp.header.Get("ETag"); err == nil && r.method == http.MethodPut && r.body != nil && !v.kms && got != fmt.Sprintf(`"%x"`, md5.Sum(r.body)) {
		c.refute(WrongResponse, "the ETag of %v is %s, want its MD5", v, got)
	}
	if c.site.name == oldStore && c.imports.switched && !c.imports.merging {
		c.imports.late = append(c.imports.late, v)
		v.on(c.sites[0].name).deleted = time.Now() // later changes in the old store appear only in the report
	}
	return err
}

func (c *call) putObject(v *version, header map[string]string) error {
	return c.write(v, request{method: http.MethodPut, header: header, body: content(v.size), form: c.chooseForm(header)})
}

func put(c *call) error {
	v := &version{size: c.objectSize()}
	if v.fewerCopies = c.choose(10) == 9; v.fewerCopies {
		return c.putObject(v, map[string]string{"X-Amz-Storage-Class": "STANDARD_IA"})
	}
	return c.putObject(v, nil)
}

func putLarge(c *call) error { return c.putObject(&version{size: c.ref.uniqueSize(1_500_000)}, nil) }

func putWithKMS(c *call) error {
	header := map[string]string{"X-Amz-Server-Side-Encryption": "aws:kms"}
	if key, ok := pick(c, c.site.kmsKeys); ok {
		header["X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"] = key
	}
	return c.putObject(&version{size: c.objectSize(), kms: true}, header)
}

// putConditional writes with If-None-Match or If-Match.
func putConditional(c *call) error {
	found, err := c.site.auditBucket(c.Bucket)
	if err != nil {
		return err
	}
	var current *version
	for _, v := range found.sorted(c.ref) {
		if v.key == c.Key && found[v].IsLatest && !v.marker {
			current = v
		}
	}
	header, met := map[string]string{"If-None-Match": "*"}, current == nil
	if current != nil && c.choose(3) > 0 {
		met = c.choose(2) == 0
		header = map[string]string{"If-Match": `"0123456789abcdef0123456789abcdef"`}
		if met {
			header["If-Match"] = found[current].ETag
		}
	}
	certain := c.ref.quiet(c.site.name, c.Bucket)
	err = c.putObject(&version{size: c.objectSize()}, header)
	if certain && (err == nil && !met || statusOf(err) == http.StatusPreconditionFailed && met) {
		c.violate(WrongCondition, "a write with %v returns %v, but the current version is %v", header, err, current)
	}
	return err
}

// pickVersion chooses a version in the step's bucket that the site has shown.
func (c *call) pickVersion(markers bool) (*version, bool) {
	all := filter(c.ref.versions, func(v *version) bool {
		p := v.on(c.site.name)
		return v.bucket == c.Bucket && !p.seen.IsZero() && p.deleted.IsZero() && (!v.marker || markers) &&
			(v.id != nullID || c.ref.quiet(c.site.name, c.Bucket)) // otherwise, the ID may name another write by now
	})
	slices.Reverse(all)
	if c.choose(2) == 0 {
		all = all[:min(len(all), 2)] // recent versions are more likely to be on their way somewhere
	}
	return pick(c, all)
}

// pickCopySource chooses a version whose size identifies its copy at the step's key.
func (c *call) pickCopySource() (size int, header map[string]string, ok bool) {
	from, ok := c.pickVersion(false)
	if !ok || from.on(c.site.name).damaged || slices.ContainsFunc(c.ref.versionsOf(c.Bucket, c.Key), func(v *version) bool { return v.size == from.size }) {
		return 0, nil, false
	}
	return from.size, map[string]string{"X-Amz-Copy-Source": fmt.Sprintf("/%s/%s?versionId=%s", from.bucket, from.key, from.id)}, true
}

func copyVersion(c *call) error {
	size, header, ok := c.pickCopySource()
	if !ok {
		return errSkip
	}
	const directive = "x-amz-object-annotation-directive" // aws-cli sends it by default
	header["X-Amz-Tagging-Directive"], header[directive] = "REPLACE", oneOf(c, "EXCLUDE", "COPY")
	return c.checkAccepted(directive, c.write(&version{size: size}, request{method: http.MethodPut, header: header}))
}

// copyPart copies a version as the only part of an upload.
func copyPart(c *call) error {
	size, header, ok := c.pickCopySource()
	if !ok {
		return errSkip
	}
	u := &upload{bucket: c.Bucket, key: c.Key, begun: time.Now()}
	if err := c.site.sendParts(u, nil); err != nil {
		return err
	}
	r := u.part(1, nil)
	r.header = header
	var copied struct{ ETag string }
	if err := c.site.sendXML(r, &copied); err != nil {
		return err
	}
	u.etags = []string{copied.ETag}
	return c.write(&version{size: size, begun: u.begun}, u.completion())
}

const partBytesMin = 5 << 20

// beginUpload creates a multipart upload and sends its parts.
func beginUpload(c *call) error {
	u := &upload{site: c.site.name, bucket: c.Bucket, key: c.Key, begun: time.Now(), size: c.objectSize() + partBytesMin*(c.choose(8)/7)}
	if err := c.site.sendParts(u, nil); err != nil {
		return err
	}
	c.ref.uploads = append(c.ref.uploads, u)
	return nil
}

// sendParts creates an upload, and sends the content of its size.
func (s *site) sendParts(u *upload, via *machine) error {
	var created struct {
		ID string `xml:"UploadId"`
	}
	if err := s.sendXML(request{method: http.MethodPost, via: via, bucket: u.bucket, key: u.key, query: query("uploads", "")}, &created); err != nil {
		return err
	}
	u.id = created.ID
	for part := range slices.Chunk(content(u.size), partBytesMin) {
		resp, err := s.send(u.part(len(u.etags)+1, part).through(via))
		if err != nil {
			return err
		}
		u.etags = append(u.etags, resp.header.Get("ETag"))
	}
	return nil
}

func (u *upload) part(number int, body []byte) request {
	return request{method: http.MethodPut, bucket: u.bucket, key: u.key, body: body, query: query("uploadId", u.id, "partNumber", strconv.Itoa(number))}
}

func (u *upload) abort() request {
	return request{method: http.MethodDelete, bucket: u.bucket, key: u.key, query: query("uploadId", u.id)}
}

func (u *upload) completion() request {
	var parts bytes.Buffer
	for i, etag := range u.etags {
		fmt.Fprintf(&parts, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
	}
	return request{
		method: http.MethodPost, bucket: u.bucket, key: u.key, query: query("uploadId", u.id),
		body: fmt.Appendf(nil, "<CompleteMultipartUpload>%s</CompleteMultipartUpload>", &parts),
	}
}

// endUpload completes or aborts an upload.
func endUpload(c *call) error {
	u, ok := pick(c, filter(c.ref.uploads, func(u *upload) bool { return u.site == c.site.name }))
	if !ok {
		return errSkip
	}
	c.ref.uploads = filter(c.ref.uploads, func(other *upload) bool { return other != u })
	c.Bucket, c.Key = u.bucket, u.key
	if c.choose(4) == 0 {
		_, err := c.site.send(u.abort())
		return err
	}
	return c.write(&version{size: u.size, begun: u.begun}, u.completion())
}

// deleteKey deletes without a version ID.
func deleteKey(c *call) error {
	return c.write(&version{marker: true}, request{method: http.MethodDelete})
}

func deleteVersion(c *call) error {
	v, ok := c.pickVersion(true)
	if !ok {
		return errSkip
	}
	return c.removeVersion(v, c.choose(4) == 0)
}

func (c *call) removeVersion(v *version, bypass bool) error {
	r := request{method: http.MethodDelete, bucket: v.bucket, key: v.key, query: query("versionId", v.id)}
	if bypass = bypass && v.bucket == lockedBucket; bypass {
		r.header = map[string]string{"X-Amz-Bypass-Governance-Retention": "true"}
	}
	_, err := c.site.send(r)
	c.recordRemoval(v, bypass, err)
	return err
}

// recordRemoval checks and records the result of a version's delete.
func (c *call) recordRemoval(v *version, bypass bool, err error) {
	if rejected(err) {
		return
	}
	protected := c.ref.required(v, c.site.name)
	if err == nil && protected && !c.ref.hasRule(v.bucket, anyRule) {
		c.site.expectEvent("ObjectRemoved:Delete", v)
	}
	if err == nil && protected && v.locked(c.site.name, bypass) {
		c.violate(LockBroken, "%s has deleted %v, which is locked", c.site.name, v)
	}
	v.bypassed = v.bypassed || bypass
	c.ref.recordDelete(v, c.site.name, err == nil)
}

// deleteBatch deletes versions of different keys with one request.
func deleteBatch(c *call) error {
	byKey, objects := map[string]*version{}, ""
	for range 3 {
		if v, ok := c.pickVersion(true); ok && byKey[v.key] == nil {
			byKey[v.key] = v
			objects += fmt.Sprintf("<Object><Key>%s</Key><VersionId>%s</VersionId></Object>", v.key, v.id)
		}
	}
	if len(byKey) == 0 {
		return errSkip
	}
	var result struct{ Deleted, Error []struct{ Key, Code string } }
	err := c.site.sendXML(request{method: http.MethodPost, bucket: c.Bucket, query: query("delete", ""), body: []byte("<Delete>" + objects + "</Delete>")}, &result)
	if err == nil && len(result.Deleted)+len(result.Error) != len(byKey) {
		c.violate(WrongResponse, "the delete of %s returns %+v", objects, result)
	}
	failed := map[string]error{}
	for _, e := range result.Error {
		status := http.StatusServiceUnavailable
		if e.Code == "AccessDenied" || c.ref.mayRejectAllWrites(c.Bucket, e.Code) {
			status = http.StatusForbidden
		}
		failed[e.Key] = &s3Error{status: status, Code: e.Code}
	}
	for _, key := range sortedKeys(byKey) {
		c.recordRemoval(byKey[key], false, errors.Join(err, failed[key]))
	}
	return err
}

// changeVersion sends a property of a version.
func (c *call) changeVersion(v *version, property, document string, header map[string]string) error {
	_, err := c.site.send(request{
		method: http.MethodPut, bucket: v.bucket, key: v.key, query: query(property, "", "versionId", v.id), body: []byte(document), header: header,
	})
	return err
}

func tag(c *call) error {
	v, ok := c.pickVersion(false)
	if !ok {
		return errSkip
	}
	value := strconv.Itoa(len(v.tags))
	err := c.changeVersion(v, "tagging", "<Tagging><TagSet><Tag><Key>n</Key><Value>"+value+"</Value></Tag></TagSet></Tagging>", nil)
	if !rejected(err) {
		v.tags = append(v.tags, tagChange{value, err == nil})
	}
	if err == nil {
		v.on(c.site.name).tags = known(len(v.tags) - 1)
	}
	return err
}

func (c *call) chooseRetention() (r retention, mode, until string) {
	r = retention{time.Now().Add(oneOf(c, 10*time.Second, time.Minute, 2*time.Hour)).Truncate(time.Second).UTC(), c.choose(3) == 0}
	return r, map[bool]string{true: "COMPLIANCE", false: "GOVERNANCE"}[r.compliance], r.until.Format(time.RFC3339)
}

func putLocked(c *call) error {
	c.Bucket = lockedBucket
	r, mode, until := c.chooseRetention()
	v := &version{size: c.objectSize()}
	err := c.putObject(v, map[string]string{"X-Amz-Object-Lock-Mode": mode, "X-Amz-Object-Lock-Retain-Until-Date": until})
	if err == nil {
		v.on(c.site.name).retention = known(r)
	}
	return err
}

// retain sets, extends or shortens the retention of a version.
func retain(c *call) error {
	c.Bucket = lockedBucket
	v, ok := c.pickVersion(false)
	if !ok {
		return errSkip
	}
	c.auditOtherSites() // a replica may have a retention of its own
	r, mode, until := c.chooseRetention()
	bypass := c.choose(5) == 0
	err := c.changeVersion(v, "retention", fmt.Sprintf("<Retention><Mode>%s</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>", mode, until),
		map[string]string{"X-Amz-Bypass-Governance-Retention": strconv.FormatBool(bypass)})
	v.bypassed = v.bypassed || bypass && !rejected(err)
	if err == nil {
		c.site.auditRetention(v, r)
	}
	return err
}

func hold(c *call) error {
	c.Bucket = lockedBucket
	v, ok := c.pickVersion(false)
	if !ok {
		return errSkip
	}
	state := oneOf(c, "ON", "ON", "OFF")
	err := c.changeVersion(v, "legal-hold", "<LegalHold><Status>"+state+"</Status></LegalHold>", nil)
	v.holdRemoved = v.holdRemoved || state == "OFF" && !rejected(err)
	if err == nil {
		v.on(c.site.name).hold = known(state == "ON")
	}
	return err
}

// auditSite checks everything that clients can see of the site.
func auditSite(c *call) error { return c.site.audit() }

// auditOtherSites learns what the other sites have, before a step that must not harm it.
func (c *call) auditOtherSites() {
	for _, s := range c.stores() {
		if s != c.site {
			_ = s.audit() // a site that does not respond has no new obligations
		}
	}
}

func wait(c *call) error {
	time.Sleep(oneOf(c, 5*time.Second, 15*time.Second, 70*time.Second))
	return nil
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
