package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/wire/routing"
)

// S3 has no call that renames an object or changes its headers: both are copies, and a copy keeps only what the request
// repeats. The functions of this file repeat everything, so that a copy differs from its source only in what the user
// changed.

// Object describes what an object has in addition to its data.
type Object struct {
	Headers  map[string]string `json:"headers"`  // Content-Type and the other headers that S3 stores
	Metadata map[string]string `json:"metadata"` // names without x-amz-meta-
	Mark     string            `json:"mark"`     // changes with the object
}

// ObjectChange is the body of PUT api/object. Only the entries that it names change; null removes one.
type ObjectChange struct {
	Mark     string             `json:"mark"` // of the object that the user saw
	Headers  map[string]*string `json:"headers"`
	Metadata map[string]*string `json:"metadata"`
}

// CopyRequest is the body of POST api/copy.
type CopyRequest struct {
	Bucket  string `json:"bucket"`
	Key     string `json:"key"`
	Version string `json:"version"` // "" is the current one
	To      string `json:"to"`      // key of the copy
	Move    bool   `json:"move"`    // delete the source afterwards
}

const (
	metaPrefix      = "X-Amz-Meta-"
	retainUntil     = "X-Amz-Object-Lock-Retain-Until-Date"
	copyBytesMax    = 5 << 30 // of one copy request
	copyPartBytes   = 1 << 30
	changedMeantime = "Another user changed this object in the meantime. Close this form and open it again to see the current values."
)

// contentHeaders are the headers that a form may change.
var contentHeaders = [...]string{"Content-Type", "Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Expires", "X-Amz-Website-Redirect-Location"}

// copiedHeaders are the other headers of an object that a copy must repeat.
var copiedHeaders = [...]string{"X-Amz-Storage-Class", "X-Amz-Server-Side-Encryption", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", "X-Amz-Server-Side-Encryption-Bucket-Key-Enabled",
	"X-Amz-Server-Side-Encryption-Context", "X-Amz-Object-Lock-Mode", retainUntil, legalHold}

const legalHold = "X-Amz-Object-Lock-Legal-Hold"

// s3Session sends the requests of one user that belong to one request of a page.
type s3Session struct {
	*console
	from *http.Request
	p    *Person
}

// response is what S3 responds to a session. The headers are a copy: those of the handler change as soon as it has
// returned.
type response struct {
	status int
	header http.Header // by canonical names
	body   *bytes.Buffer
}

// s3Failure is a response of S3 that is not a success.
type s3Failure struct{ *response }

func (r s3Failure) Error() string { return fmt.Sprintf("S3 responds with %d", r.status) }

// callS3 sends a request and returns the response; an s3Failure is one that is not a success.
func (s *s3Session) callS3(method, bucket, key, query string, header http.Header, body string) (*response, error) {
	out := &response{}
	out.status, out.header, out.body = client.Record(func(w http.ResponseWriter) {
		s.console.callS3(w, s.from, s.p, method, bucket, key, query, header, io.NopCloser(strings.NewReader(body)), int64(len(body)))
	})
	if out.status >= http.StatusMultipleChoices {
		return nil, s3Failure{out}
	}
	return out, nil
}

// head returns the headers of an object, including those of routing.WithFullHead.
func (s *s3Session) head(bucket, key, version string) (http.Header, error) {
	full := s3Session{s.console, s.from.WithContext(routing.WithFullHead(s.from.Context())), s.p}
	k, err := full.callS3(http.MethodHead, bucket, key, versionQuery(version), http.Header{}, "")
	if err != nil {
		return nil, err
	}
	return k.header, nil
}

func versionQuery(version string) string {
	if version == "" {
		return ""
	}
	return "versionId=" + url.QueryEscape(version)
}

// attributes returns the headers that make a copy like its source.
func attributes(head http.Header) http.Header {
	h := http.Header{}
	for _, name := range slices.Concat(contentHeaders[:], copiedHeaders[:]) {
		if v := head.Get(name); v != "" {
			h.Set(name, v)
		}
	}
	if h.Get(legalHold) == "OFF" { // it changes nothing, but would need a permission
		h.Del(legalHold)
	}
	for name, values := range head {
		if strings.HasPrefix(name, metaPrefix) {
			h[name] = values
		}
	}
	if h.Get("X-Amz-Storage-Class") == "" { // S3 does not name the usual class, and a bucket may have another default
		h.Set("X-Amz-Storage-Class", "STANDARD")
	}
	if h.Get("X-Amz-Server-Side-Encryption") == "aws:kms" && h.Get("X-Amz-Server-Side-Encryption-Bucket-Key-Enabled") == "" { // nor this
		h.Set("X-Amz-Server-Side-Encryption-Bucket-Key-Enabled", "false")
	}
	return h
}

// stateToken identifies a state of an object, so that a change by another user is noticed.
func stateToken(head http.Header) string {
	all := attributes(head)
	all.Del("X-Amz-Server-Side-Encryption-Context") // the user could test guesses of it
	for _, name := range []string{"Etag", "Last-Modified", "X-Amz-Version-Id"} {
		all[name] = head[name]
	}
	sum := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(sum, "%s %q\n", name, all[name])
	}
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

func (c *console) object(w http.ResponseWriter, r *http.Request, p *Person) {
	q := r.URL.Query()
	head, err := (&s3Session{c, r, p}).head(q.Get("bucket"), q.Get("key"), "")
	if err != nil {
		relayError(w, err)
		return
	}
	out := Object{Headers: map[string]string{}, Metadata: map[string]string{}, Mark: stateToken(head)}
	for _, name := range contentHeaders {
		out.Headers[name] = head.Get(name)
	}
	for name := range head {
		if key, is := strings.CutPrefix(name, metaPrefix); is {
			out.Metadata[strings.ToLower(key)] = head.Get(name)
		}
	}
	answer(w, http.StatusOK, out)
}

func (c *console) changeObject(w http.ResponseWriter, r *http.Request, p *Person) {
	var in ObjectChange
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		refuse(w, http.StatusBadRequest, "The change is not valid JSON.")
		return
	}
	s, q := &s3Session{c, r, p}, r.URL.Query()
	bucket, key := q.Get("bucket"), q.Get("key")
	head, err := s.head(bucket, key, "")
	if err != nil {
		relayError(w, err)
		return
	}
	if stateToken(head) != in.Mark {
		refuse(w, http.StatusConflict, changedMeantime)
		return
	}
	h := attributes(head)
	for name, v := range in.Headers {
		if !slices.Contains(contentHeaders[:], name) {
			refuse(w, http.StatusBadRequest, "The header "+strconv.Quote(name)+" can't be changed here.")
			return
		}
		set(h, name, v)
	}
	for name, v := range in.Metadata {
		set(h, metaPrefix+name, v)
	}
	h.Set("If-Match", head.Get("Etag"))
	if err := s.copy(head, CopyRequest{Bucket: bucket, Key: key, To: key}, h); err != nil {
		relayError(w, err)
		return
	}
	answer(w, http.StatusOK, struct{}{})
}

func set(h http.Header, name string, value *string) {
	if h.Del(name); value != nil && *value != "" {
		h.Set(name, *value)
	}
}

func (c *console) copyObject(w http.ResponseWriter, r *http.Request, p *Person) {
	var in CopyRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil || in.Bucket == "" || in.Key == "" || in.To == "" {
		refuse(w, http.StatusBadRequest, "Specify the bucket, the object and its new name.")
		return
	}
	if strings.HasSuffix(in.To, "/") != strings.HasSuffix(in.Key, "/") {
		refuse(w, http.StatusBadRequest, "Only the name of a folder ends with a slash. To move a file to a folder, enter the folder and the name of the file.")
		return
	}
	s := &s3Session{c, r, p}
	head, err := s.head(in.Bucket, in.Key, in.Version)
	if err == nil {
		h := attributes(head)
		if in.To != in.Key {
			h.Set("If-None-Match", "*")
		}
		err = s.copy(head, in, h)
	}
	if err == nil && in.Move && in.To != in.Key {
		_, err = s.callS3(http.MethodDelete, in.Bucket, in.Key, versionQuery(in.Version), http.Header{"If-Match": {head.Get("Etag")}}, "")
	}
	if err != nil {
		relayError(w, err)
		return
	}
	answer(w, http.StatusOK, struct{}{})
}

// copy copies an object, whose headers are head, and gives the copy the headers h.
func (s *s3Session) copy(head http.Header, c CopyRequest, h http.Header) error {
	if err := s.grants(head, c, h); err != nil {
		return err
	}
	source := http.Header{"X-Amz-Copy-Source": {"/" + c.Bucket + "/" + sigv4.EscapePath(c.Key)}, "X-Amz-Copy-Source-If-Match": {head.Get("Etag")}}
	if c.Version != "" {
		source["X-Amz-Copy-Source"][0] += "?" + versionQuery(c.Version)
	}
	if size, _ := strconv.ParseInt(head.Get("Content-Length"), 10, 64); size > copyBytesMax {
		return s.copyParts(size, c, h, source)
	}
	maps.Copy(h, source)
	h.Set("X-Amz-Metadata-Directive", "REPLACE")
	_, err := s.create(http.MethodPut, c, "", h)
	return err
}

// create sends a request that creates an object with the headers h. S3 rejects a retention that is over: then the copy
// has none.
func (s *s3Session) create(method string, c CopyRequest, query string, h http.Header) (*response, error) {
	k, err := s.callS3(method, c.Bucket, c.To, query, h, "")
	if refused := (s3Failure{}); errors.As(err, &refused) && strings.Contains(refused.body.String(), "<ArgumentName>"+strings.ToLower(retainUntil)+"<") {
		h.Del("X-Amz-Object-Lock-Mode")
		h.Del(retainUntil)
		return s.callS3(method, c.Bucket, c.To, query, h, "")
	}
	return k, err
}

// hiddenACLError refuses a copy that would lose the ACL of its source.
type hiddenACLError struct{}

func (hiddenACLError) Error() string {
	return "This change would remove the object’s ACL. To keep it, you need the permissions s3:GetObjectAcl and s3:PutObjectAcl."
}

// grants adds the headers that repeat the ACL of an object. An object whose only grant is its owner's needs none.
func (s *s3Session) grants(head http.Header, c CopyRequest, h http.Header) error {
	k, err := s.callS3(http.MethodGet, c.Bucket, c.Key, strings.Trim("acl&"+versionQuery(c.Version), "&"), http.Header{}, "")
	if refused := (s3Failure{}); errors.As(err, &refused) && refused.status == http.StatusForbidden {
		if head.Get(routing.HasACLHeader) != "" {
			return hiddenACLError{}
		}
		return nil
	}
	if err != nil {
		return err
	}
	var acl struct {
		Owner  string `xml:"Owner>ID"`
		Grants []struct {
			ID         string `xml:"Grantee>ID"`
			URI        string `xml:"Grantee>URI"`
			Permission string
		} `xml:"AccessControlList>Grant"`
	}
	if err := xml.Unmarshal(k.body.Bytes(), &acl); err != nil {
		return fmt.Errorf("the ACL: %w", err)
	}
	if len(acl.Grants) == 1 && acl.Grants[0].ID == acl.Owner && acl.Grants[0].Permission == "FULL_CONTROL" {
		return nil
	}
	for _, g := range acl.Grants {
		name := "X-Amz-Grant-" + strings.ReplaceAll(g.Permission, "_", "-")
		who := `id="` + g.ID + `"`
		if g.URI != "" {
			who = `uri="` + g.URI + `"`
		}
		if had := h.Get(name); had != "" {
			who = had + ", " + who
		}
		h.Set(name, who)
	}
	return nil
}

// copyParts copies an object that is too large for one request. The new object gets its tags from here, because S3
// copies them only in one request.
func (s *s3Session) copyParts(size int64, c CopyRequest, h, source http.Header) (err error) {
	conditions := http.Header{}
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if v := h.Get(name); v != "" {
			conditions.Set(name, v)
			h.Del(name)
		}
	}
	tags, err := s.tags(c)
	if err != nil {
		return err
	}
	if tags != "" {
		h.Set("X-Amz-Tagging", tags)
	}
	k, err := s.create(http.MethodPost, c, "uploads", h)
	if err != nil {
		return err
	}
	var upload struct{ UploadId string }
	if err := xml.Unmarshal(k.body.Bytes(), &upload); err != nil {
		return fmt.Errorf("the upload: %w", err)
	}
	id := "uploadId=" + url.QueryEscape(upload.UploadId)
	defer func() {
		if err != nil { // even if the user has left the page
			end := s3Session{s.console, s.from.WithContext(context.WithoutCancel(s.from.Context())), s.p}
			_, _ = end.callS3(http.MethodDelete, c.Bucket, c.To, id, http.Header{}, "") // lifecycle rules remove what remains
		}
	}()
	list := "<CompleteMultipartUpload>"
	for number, from := 1, int64(0); from < size; number, from = number+1, from+copyPartBytes {
		part := source.Clone()
		part.Set("X-Amz-Copy-Source-Range", fmt.Sprintf("bytes=%d-%d", from, min(from+copyPartBytes, size)-1))
		k, err := s.callS3(http.MethodPut, c.Bucket, c.To, fmt.Sprintf("partNumber=%d&%s", number, id), part, "")
		if err != nil {
			return err
		}
		var done struct{ ETag string }
		if err := xml.Unmarshal(k.body.Bytes(), &done); err != nil {
			return fmt.Errorf("part %d: %w", number, err)
		}
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", number, strings.Trim(done.ETag, `"`))
	}
	_, err = s.callS3(http.MethodPost, c.Bucket, c.To, id, conditions, list+"</CompleteMultipartUpload>")
	return err
}

// tags returns the tags of an object in the form of the header x-amz-tagging.
func (s *s3Session) tags(c CopyRequest) (string, error) {
	k, err := s.callS3(http.MethodGet, c.Bucket, c.Key, strings.Trim("tagging&"+versionQuery(c.Version), "&"), http.Header{}, "")
	if err != nil {
		return "", err
	}
	var list struct {
		Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	if err := xml.Unmarshal(k.body.Bytes(), &list); err != nil {
		return "", fmt.Errorf("the tags: %w", err)
	}
	out := url.Values{}
	for _, t := range list.Tags {
		out.Set(t.Key, t.Value)
	}
	return out.Encode(), nil
}

// relayError responds with the error of S3 as the page would get it from S3.
func relayError(w http.ResponseWriter, err error) {
	if errors.Is(err, hiddenACLError{}) {
		refuse(w, http.StatusForbidden, err.Error())
		return
	}
	var refused s3Failure
	if !errors.As(err, &refused) {
		refuse(w, http.StatusBadGateway, err.Error())
		return
	}
	if refused.body.Len() == 0 { // of a HEAD
		why := "S3 responds with " + strconv.Itoa(refused.status) + "."
		switch refused.status {
		case http.StatusForbidden:
			why = "You don’t have permission to view this object."
		case http.StatusNotFound:
			why = "This object no longer exists."
		}
		refuse(w, refused.status, why)
		return
	}
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(refused.status)
	_, _ = w.Write(refused.body.Bytes()) // the client is gone
}
