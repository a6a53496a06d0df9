package s3api

import (
	"net/http"
	"strings"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
)

// resolvePlus decides what a + means in the path of an anonymous read. In signed requests and in links from MinIO it is
// a plus, and in links from AWS a space. So it is a space only if the caller can see no object with the exact key, and
// can read the one with spaces. Both keys are followed by suffix.
func (q *request) resolvePlus(suffix storage.Key) error {
	if q.acct.ID != "" || q.h.cfg.MinIO != nil || !strings.Contains(q.path, "+") {
		return nil
	}
	path := unescape(q.path, true)
	version, _ := q.param("versionId")
	for _, key := range [...]storage.Key{q.key, storage.Key(path[len(path)-len(q.key):])} {
		_, err := q.h.backend.HeadObject(q.r.Context(), q.acct, &objects.GetInput{Bucket: q.bucket, Key: key + suffix, VersionID: version})
		if err == nil {
			q.key = key
			return nil
		}
		switch status := s3err.From(err).Code.Status(); {
		case status >= http.StatusInternalServerError: // a fault must not select the other object
			return err
		case status != http.StatusNotFound && status != http.StatusForbidden:
			return nil
		}
	}
	return nil
}
