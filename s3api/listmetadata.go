package s3api

import (
	"cmp"
	"net/http"
	"strings"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
)

// listsMetadata reports whether a listing includes metadata and tags, as MinIO's does with metadata=true. Without the
// mode, cairn ignores the parameter as AWS does: mc sends it to every store, even for commands that work without it.
func (q *request) listsMetadata() bool {
	if q.h.cfg.MinIO == nil {
		return false
	}
	v, _ := q.param("metadata")
	return v == "true"
}

// entryDetails is what the caller may know about an entry of a listing, beyond what listings contain.
type entryDetails struct {
	object *objects.Object // nil: nothing
	tags   bool
}

// describeAll reads each of n entries as the caller, because the permission to list is not one to read.
func (q *request) describeAll(n int, entry func(i int) *objects.Object) ([]entryDetails, error) {
	all, reads := make([]entryDetails, n), newSubrequestGroup()
	for i := range all {
		o := entry(i)
		if !o.DeleteMarker && !reads.start(func() (err error) {
			if all[i], err = q.describeOne(o); err != nil && s3err.From(err).Code.Status() < http.StatusInternalServerError {
				return nil // denied, deleted since, or encrypted with a customer's key
			}
			return err
		}) {
			break
		}
	}
	return all, reads.wait()
}

func (q *request) describeOne(listed *objects.Object) (d entryDetails, err error) {
	as := func(sub string) objects.Account {
		acct := q.acct
		acct.Request.Action = q.h.routes.find(http.MethodGet, object, sub, "").actionOf(listed.VersionID)
		acct.Request.VersionID, acct.Request.Seen, acct.Request.Keys = listed.VersionID, nil, readKeys{q, listed.VersionID}
		return acct
	}
	o, err := q.h.backend.HeadObject(q.r.Context(), as(""), &objects.GetInput{Bucket: q.bucket, Key: listed.Key, VersionID: listed.VersionID})
	if err != nil || o.ETag != listed.ETag || !o.Modified.Equal(listed.Modified) { // replaced since
		return d, err
	}
	if d.object = o; len(o.Attributes.GetTags()) > 0 {
		err = q.h.backend.Authorize(q.r.Context(), as("tagging"), q.bucket, listed.Key)
		d.tags = err == nil
	}
	return d, err
}

// readKeys contains the condition keys that a listing would have as the read of one of its versions.
type readKeys struct {
	q       *request
	version string
}

// Condition implements policy.Keys.
func (k readKeys) Condition(name string) []string {
	switch name {
	case "s3:prefix", "s3:delimiter", "s3:max-keys":
		return nil
	case "s3:versionid":
		return some(k.version)
	}
	return k.q.Condition(name)
}

// entryMetadata writes MinIO's elements for entry i of a listing, if it has a description.
func (q *request) entryMetadata(all []entryDetails, i int) {
	if all == nil || all[i].object == nil {
		return
	}
	a, w := all[i].object.Attributes, &q.out
	w.Open("UserMetadata")
	w.Text("content-type", cmp.Or(a.GetContentType(), defaultContentType))
	for _, h := range a.GetHeaders() {
		w.Text(strings.ToLower(h.Name), h.Value)
	}
	for _, m := range a.GetUser() {
		// Names become elements, so a name with other characters would make the whole listing unreadable.
		if strings.Trim(m.Name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" {
			w.Text(http.CanonicalHeaderKey("x-amz-meta-"+m.Name), m.Value)
		}
	}
	w.Close("UserMetadata")
	if all[i].tags {
		var pairs []string
		for _, t := range a.GetTags() {
			pairs = append(pairs, escapeQuery(t.Name)+"="+escapeQuery(t.Value))
		}
		w.Text("UserTags", strings.Join(pairs, "&"))
	}
}
