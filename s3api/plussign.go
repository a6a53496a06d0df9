package s3api

import (
	"net/http"
	"strings"

	"cairn/s3api/objects"
	"cairn/s3api/s3err"
	"cairn/storage"
)

// resolvePlus decides what a + means in the path of an anonymous read. In links from AWS it is a space, and in those
// from MinIO and earlier releases a plus. So it is a space if the caller can read the object with that key, followed by
// suffix. A signature always covers it as a plus.
func (q *request) resolvePlus(suffix storage.Key) error {
	if q.acct.ID != "" || q.h.cfg.MinIO != nil || !strings.Contains(q.path, "+") {
		return nil
	}
	path := unescape(q.path, true)
	key := storage.Key(path[len(path)-len(q.key):])
	version, _ := q.param("versionId")
	_, err := q.h.backend.HeadObject(q.r.Context(), q.acct, &objects.GetInput{Bucket: q.bucket, Key: key + suffix, VersionID: version})
	if err == nil {
		q.key = key
	} else if s3err.From(err).Code.Status() >= http.StatusInternalServerError { // a fault must not select the other object
		return err
	}
	return nil
}
