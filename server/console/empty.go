package console

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
)

// EmptyRequest is the body of POST api/empty.
type EmptyRequest struct {
	Bucket string `json:"bucket"`
	Prefix string `json:"prefix"`
	// What is to be done with everything that begins with the prefix:
	//
	//	delete    delete all files. A bucket with versions keeps them, and "restore" undoes it
	//	previous  delete noncurrent versions permanently
	//	all       delete everything permanently
	//	restore   restore deleted files, by removing the delete markers that hide them
	//	deletions change nothing, and report when the files that can be restored were deleted
	What string `json:"what"`
	// Since limits restore to files that were deleted from then on.
	Since time.Time `json:"since,omitzero"`
	// ByCopy makes restore copy the last version of each file and keep the markers. Removing a marker needs
	// s3:DeleteObjectVersion, which also destroys data, so most users do not have it.
	ByCopy bool `json:"by_copy"`
	// OneFile means that Prefix is the whole key of a file.
	OneFile bool `json:"one_file"`
}

type emptyProgress struct {
	Done   int64     `json:"done"` // versions that were deleted, or files that were restored
	Bytes  int64     `json:"bytes"`
	Failed int64     `json:"failed,omitempty"`
	Why    string    `json:"why,omitempty"` // the first failure
	Since  time.Time `json:"since"`         // for a restore that undoes this

	Deletions []deletion `json:"deletions,omitempty"` // in the last line
}

// sinceSlack covers the difference between this node's clock and that of the node that sets the time of delete markers.
const sinceSlack = 5 * time.Second

// emptyJob deletes or restores versions while their listing arrives.
type emptyJob struct {
	c      *console
	r      *http.Request
	p      *Person
	in     EmptyRequest
	out    *stream
	line   emptyProgress
	times  deleteTimes
	batch  []client.Entry
	copies []client.Entry  // versions that become current again as copies
	last   []client.Entry  // delete markers, which are deleted after the versions of their keys: otherwise, an older version would be current for a moment, or permanently if one cannot be deleted
	failed map[string]bool // keys in last that still have a version
	hidden []client.Entry  // delete markers of the current key, until a version shows that there is something to restore
}

const batchMax = 1000 // S3: keys of one DeleteObjects

// process applies the requested action to one version.
func (x *emptyJob) process(e *client.Entry) {
	switch x.in.What {
	case "restore", "deletions":
		if len(x.hidden) > 0 && x.hidden[0].Key != e.Key {
			x.hidden = x.hidden[:0]
		}
		switch {
		case e.Marker && (e.Latest || len(x.hidden) > 0) && !e.Modified.Before(x.in.Since):
			x.hidden = append(x.hidden, *e)
		case !e.Marker && len(x.hidden) > 0:
			switch {
			case x.in.What == "deletions": // the oldest marker is the one that deleted the file
				x.times.add(x.hidden[len(x.hidden)-1].Modified)
			case x.in.ByCopy:
				x.copies = append(x.copies, *e)
			default:
				x.hidden[0].Size = e.Size
				x.batch = append(x.batch, x.hidden...)
			}
			x.hidden = x.hidden[:0]
		default:
			x.hidden = x.hidden[:0]
		}
	case "delete":
		if e.Latest && !e.Marker {
			e.Version = ""
			x.batch = append(x.batch, *e)
		}
	case "previous":
		if !e.Latest {
			x.batch = append(x.batch, *e)
		}
	case "all":
		if e.Marker {
			x.last = append(x.last, *e)
		} else {
			x.batch = append(x.batch, *e)
		}
	}
}

// flush deletes what is due. rest: nothing follows, not even for the last key.
func (x *emptyJob) flush(ctx context.Context, key string, rest bool) error {
	if err := x.remove(ctx, x.batch); err != nil {
		return err
	}
	x.batch = x.batch[:0]
	if err := x.copyBack(ctx); err != nil {
		return err
	}
	var due, wait []client.Entry
	for _, e := range x.last {
		switch {
		case !rest && e.Key == key:
			wait = append(wait, e)
		case !x.failed[e.Key]:
			due = append(due, e)
		}
	}
	x.last = wait
	if err := x.remove(ctx, due); err != nil {
		return err
	}
	stays := x.failed[key]
	clear(x.failed)
	if stays && !rest {
		x.failed[key] = true
	}
	return nil
}

// copyBack makes versions current again. It never replaces a file that was uploaded in the meantime.
func (x *emptyJob) copyBack(ctx context.Context) error {
	s := &s3Session{x.c, x.r, x.p}
	for _, e := range x.copies {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		head, err := s.head(x.in.Bucket, e.Key, e.Version)
		if err == nil {
			h := attributes(head)
			h.Set("If-None-Match", "*")
			err = s.copy(head, CopyRequest{Bucket: x.in.Bucket, Key: e.Key, Version: e.Version, To: e.Key}, h)
		}
		var refused s3Failure
		switch {
		case err == nil:
			x.line.Done++
			x.line.Bytes += e.Size
		case !errors.As(err, &refused):
			return err
		case refused.status != http.StatusPreconditionFailed:
			why := refusalOf(refused.status, refused.body.Bytes())
			if !isObjectError(why) {
				return why
			}
			x.recordFailure(e.Key, why.Error())
		}
		if x.out.due() { // copies take much longer than deletions
			if err := x.out.send(x.line); err != nil {
				return err
			}
		}
	}
	x.copies = x.copies[:0]
	return nil
}

func (x *emptyJob) recordFailure(key, why string) {
	x.line.Failed++
	if x.line.Why == "" {
		x.line.Why = key + ": " + why
	}
}

// remove deletes versions, or current files if no version is named.
func (x *emptyJob) remove(ctx context.Context, all []client.Entry) error {
	for len(all) > 0 {
		some := all[:min(len(all), batchMax)]
		all = all[len(some):]
		failed, err := x.c.deleteVersions(ctx, x.r, x.p, x.in.Bucket, some)
		if err != nil {
			return err
		}
		for i := range some {
			why, bad := failed[some[i].Key+"\x00"+some[i].Version]
			switch {
			case bad:
				x.failed[some[i].Key] = true
				x.recordFailure(some[i].Key, why)
			case x.in.What != "restore" || some[i].Latest: // a file with several markers counts once
				x.line.Done++
				x.line.Bytes += some[i].Size
			}
		}
	}
	return nil
}

type deleteResult struct {
	Error []struct{ Key, VersionId, Message string }
}

// deleteVersions returns, by key and version, why some could not be deleted.
func (c *console) deleteVersions(ctx context.Context, r *http.Request, p *Person, bucket string, all []client.Entry) (map[string]string, error) {
	failed := map[string]string{}
	var doc bytes.Buffer
	doc.WriteString("<Delete><Quiet>true</Quiet>")
	inDoc := 0
	for i := range all {
		e := &all[i]
		if !isXMLSafe(e.Key) { // XML cannot contain it
			query := ""
			if e.Version != "" {
				query = "versionId=" + sigv4.EscapeQuery(e.Version)
			}
			var k client.Recorder
			if c.callS3(&k, r.WithContext(ctx), p, http.MethodDelete, bucket, e.Key, query, http.Header{}, nil, 0); k.Status >= http.StatusBadRequest {
				failed[e.Key+"\x00"+e.Version] = refusal(&k).Error()
			}
			continue
		}
		inDoc++
		doc.WriteString("<Object><Key>")
		_ = xml.EscapeText(&doc, []byte(e.Key)) // a buffer accepts everything
		doc.WriteString("</Key>")
		if e.Version != "" {
			doc.WriteString("<VersionId>" + e.Version + "</VersionId>")
		}
		doc.WriteString("</Object>")
	}
	if inDoc == 0 {
		return failed, nil
	}
	doc.WriteString("</Delete>")
	sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(doc.Bytes()))
	var k client.Recorder
	c.callS3(&k, r.WithContext(ctx), p, http.MethodPost, bucket, "", "delete", http.Header{"X-Amz-Checksum-Crc32": {base64.StdEncoding.EncodeToString(sum)}}, io.NopCloser(&doc), int64(doc.Len()))
	if k.Status != http.StatusOK {
		return nil, refusal(&k)
	}
	var out deleteResult
	if err := xml.Unmarshal(k.Body.Bytes(), &out); err != nil {
		return nil, err
	}
	for _, e := range out.Error {
		failed[e.Key+"\x00"+e.VersionId] = e.Message
	}
	return failed, nil
}

// isXMLSafe reports whether XML can contain a key as text.
func isXMLSafe(key string) bool {
	return utf8.ValidString(key) && !strings.ContainsFunc(key, func(r rune) bool {
		return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == 0xfffe || r == 0xffff
	})
}

// empty streams the progress of deleting or restoring everything below a prefix. When the client disconnects, it stops
// after the versions that it has already requested.
func (c *console) empty(w http.ResponseWriter, r *http.Request, p *Person) {
	x := &emptyJob{c: c, r: r, p: p, failed: map[string]bool{}, line: emptyProgress{Since: c.cfg.Now().Add(-sinceSlack).UTC()}}
	if err := json.NewDecoder(r.Body).Decode(&x.in); err != nil || x.in.Bucket == "" {
		refuse(w, http.StatusBadRequest, "name a bucket")
		return
	}
	switch x.in.What {
	case "delete", "previous", "all", "restore", "deletions":
	default:
		refuse(w, http.StatusBadRequest, fmt.Sprintf("%q is not one of delete, previous, all, restore and deletions", x.in.What))
		return
	}
	kind := allVersions
	if x.in.What == "delete" { // this must not need a permission for versions
		kind = currentOnly
	}
	c.serveStream(w, func(out *stream) error {
		x.out = out
		key := ""
		err := c.walk(r, p, x.in.Bucket, x.in.Prefix, kind, func(page []client.Entry) error {
			for i := range page {
				if x.in.OneFile && page[i].Key != x.in.Prefix { // all other keys with the prefix come after it
					return errFull
				}
				x.process(&page[i])
				key = page[i].Key
			}
			if err := x.flush(r.Context(), key, false); err != nil {
				return err
			}
			if !out.due() {
				return nil
			}
			return out.send(x.line)
		})
		if err == nil || errors.Is(err, errFull) {
			err = x.flush(r.Context(), key, true)
		}
		x.line.Deletions = x.times.deletions()
		if sent := out.send(x.line); err == nil {
			err = sent
		}
		return err
	})
}
