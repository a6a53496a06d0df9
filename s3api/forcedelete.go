package s3api

import (
	"net/http"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// forceHeader is MinIO's request to delete a bucket with its contents, or a key with all versions and everything below
// it. cairn lists and deletes as the caller, so the header allows nothing that the caller could not do without it.
const forceHeader = "X-Minio-Force-Delete"

func (q *request) isForceDelete() (bool, error) {
	return flag(strings.ToLower(forceHeader), q.hdr(forceHeader))
}

// checkForce rejects a forced deletion that cannot begin.
func (q *request) checkForce() error {
	field := s3err.Field{Name: "Header", Value: strings.ToLower(forceHeader)}
	switch {
	case q.h.cfg.MinIO == nil:
		return s3err.New(s3err.NotImplemented, "The header x-minio-force-delete needs a server with --compat minio. Without it, delete the objects one by one.", field)
	case q.acct.ID != "" && !strings.Contains(";"+q.signedHeaders+";", ";"+field.Value+";"):
		// Only x-amz-* headers must be signed. Otherwise, a presigned URL for one object could delete many.
		return s3err.New(s3err.AccessDenied, "The header x-minio-force-delete must be signed, with Signature Version 4.", field)
	}
	return nil
}

// forceDeleteBucket deletes a bucket with its contents.
func (q *request) forceDeleteBucket() error {
	// The first attempt finds all other reasons why the bucket cannot be deleted, before anything is lost.
	if err := q.h.backend.DeleteBucket(q.r.Context(), q.acct, q.bucket); !errs.Is(err, errs.BucketNotEmpty) {
		return err
	}
	if err := q.checkForce(); err != nil {
		return err
	}
	if err := q.purge("", false); err != nil {
		return err
	}
	return q.h.backend.DeleteBucket(q.r.Context(), q.acct, q.bucket)
}

// forceDeleteKey deletes all versions of the request's key and, as in a directory, of the keys below it.
func (q *request) forceDeleteKey(item objects.DeleteItem) error {
	if err := q.checkForce(); err != nil {
		return err
	}
	if c := item.Conditions; item.VersionID != "" || len(c.IfMatch) > 0 || c.IfMatchSize != nil || !c.IfMatchModified.IsZero() {
		return s3err.New(s3err.InvalidRequest, "x-minio-force-delete deletes all versions, so it cannot have a version ID or a condition.")
	}
	key := string(q.key)
	if strings.HasSuffix(key, "/") {
		return q.purge(key, false)
	}
	if err := q.purge(key, true); err != nil {
		return err
	}
	return q.purge(key+"/", false)
}

// purge deletes all versions of the keys with a prefix, or only of the key that equals it. It stops after the first
// page with a version that it cannot delete.
func (q *request) purge(prefix string, exact bool) error {
	lister := q.acct
	lister.Request.Action, lister.Request.Also, lister.Request.Keys = "s3:ListBucket", nil, listingKeys{q, prefix}
	b, err := q.h.backend.HeadBucket(q.r.Context(), lister, q.bucket)
	if err != nil {
		return err
	}
	if b.Lock.Enabled {
		return s3err.New(s3err.InvalidRequest, "x-minio-force-delete is not allowed in a bucket with object lock. Delete the versions that are not locked one by one.")
	}
	if prefix == "" {
		keeps, err := q.h.backend.KeepsHistory(q.r.Context(), lister, q.bucket)
		if err != nil {
			return err
		}
		if keeps { // the bucket would be emptied, and still could not be deleted
			return s3err.New(s3err.InvalidRequest, "x-minio-force-delete cannot delete a bucket that keeps history. Delete its objects, and wait until their period has ended.")
		}
	}
	versioned := b.Versioning != metapb.Versioning_VERSIONING_NEVER
	if versioned {
		lister.Request.Action = "s3:ListBucketVersions"
	}
	for after := ""; ; {
		if err := q.reservePage(PageBytes); err != nil {
			return err
		}
		page, err := q.h.backend.ListVersions(q.r.Context(), lister, &objects.ListVersionsInput{Bucket: q.bucket, Prefix: prefix, KeyMarker: after, Max: listMax})
		if err != nil {
			return err
		}
		items := make([]objects.DeleteItem, 0, len(page.Versions))
		for i := range page.Versions {
			v := &page.Versions[i]
			if exact && string(v.Key) != prefix {
				break
			}
			if i > 0 && page.Versions[i-1].Key != v.Key { // the last key of a page may have more versions
				after = string(page.Versions[i-1].Key)
			}
			if items = append(items, objects.DeleteItem{Key: v.Key}); versioned {
				items[i].VersionID = v.VersionID
			} else if v.VersionID != (storage.VersionID{}).String() { // delete markers would be added without end
				return s3err.New(s3err.OperationAborted, "Versioning was enabled during the deletion. Send the request again.")
			}
		}
		if err := q.deleteAll(items); err != nil || !page.Truncated || len(items) < len(page.Versions) {
			return err
		}
	}
}

// deleteAll deletes items as one DeleteObjects, and returns the first error of any of them.
func (q *request) deleteAll(items []objects.DeleteItem) (first error) {
	if len(items) == 0 {
		return nil
	}
	if err := q.runSubrequest(q.h.routes.find(http.MethodPost, bucket, "delete", ""), "", q.newSubrequest(q.r.Context(), http.MethodPost), func(p *request) error {
		results, err := p.h.backend.DeleteObjects(p.r.Context(), p.acct, p.bucket, items)
		for i := range results {
			p.auditDeletion(string(items[i].Key), items[i].VersionID, &results[i], nil)
			if first == nil && results[i].Err != nil {
				first = errorForKey(results[i].Err, items[i].Key, "This key was not deleted, but others may have been.")
			}
		}
		return err
	}); err != nil {
		return err
	}
	return first
}

// errorForKey returns the error of one key in a request for many.
func errorForKey(err error, key storage.Key, consequence string) error {
	e := *s3err.From(err)
	e.Detail = strings.TrimSpace(e.Explanation() + " " + consequence)
	e.Fields = append([]s3err.Field{{Name: "Key", Value: errs.Clip(string(key))}}, e.Fields...)
	return &e
}

// listingKeys contains the condition keys that a request would have as a listing with this prefix.
type listingKeys struct {
	policy.Keys
	prefix string
}

// Condition implements policy.Keys.
func (l listingKeys) Condition(name string) []string {
	switch name {
	case "s3:prefix":
		return []string{l.prefix}
	case "s3:max-keys":
		return []string{itoa(listMax)}
	case "s3:delimiter":
		return nil
	}
	return l.Keys.Condition(name)
}
