package provider

import (
	"bytes"
	"cmp"
	"net/http"
	"time"
)

// Caps limit an account at Backblaze B2, in bytes from their setting on. 0 is no limit.
type Caps struct{ Uploads, Downloads int64 }

// SetCaps denies uploads or downloads once they have reached a cap. Only the message tells that from a missing permission.
func (s *Server) SetCaps(caps Caps) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.caps, s.used = caps, Caps{}
}

func (s *Server) checkCaps(q *request) *Refusal {
	s.mu.Lock()
	defer s.mu.Unlock()
	uploads, downloads := q.putsObject() || q.putsPart(), q.Method == http.MethodGet && q.key != ""
	switch {
	case uploads && s.caps.Uploads > 0 && s.used.Uploads+q.ContentLength > s.caps.Uploads:
		return &Refusal{Status: http.StatusForbidden, Code: "AccessDenied", Message: "Cannot upload files, storage cap exceeded."}
	case downloads && s.caps.Downloads > 0 && s.used.Downloads >= s.caps.Downloads:
		return &Refusal{Status: http.StatusForbidden, Code: "AccessDenied", Message: "Cannot download file, download cap exceeded."}
	case uploads:
		s.used.Uploads += q.ContentLength
	}
	return nil
}

// Downloaded returns the bytes of objects that clients have read, since the start or SetCaps.
func (s *Server) Downloaded() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used.Downloads
}

// Lock refuses to delete or overwrite the objects of a bucket until they have an age by the store's clock, as a bucket lock of
// Cloudflare R2 does. 0 removes the lock.
func (s *Server) Lock(bucket string, age time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.locks[bucket] = age
}

func (s *Server) checkLock(q *request) *Refusal {
	s.mu.Lock()
	age := s.locks[q.bucket]
	s.mu.Unlock()
	deletes := q.Method == http.MethodDelete && q.key != "" && !q.query.Has("uploadId")
	if age == 0 || (!deletes && !q.putsObject()) {
		return nil
	}
	header := s.sendOwn(q, http.MethodHead, q.URL.EscapedPath(), "").Header()
	written, err := http.ParseTime(header.Get("Last-Modified"))
	now, _ := http.ParseTime(header.Get("Date")) // a handler without a server sends none
	if err == nil && cmp.Or(now, time.Now()).Sub(written) < age {
		return &Refusal{Status: http.StatusConflict, Code: "ObjectLockedByBucketPolicy", Message: "The object is locked by the bucket policy."}
	}
	return nil
}

func (s *Server) checkRules(q *request) *Refusal {
	if !s.profile.PairsMarkerRules || q.Method != http.MethodPut || !q.query.Has("lifecycle") {
		return nil
	}
	if body := q.peekBody(); bytes.Contains(body, []byte("<ExpiredObjectDeleteMarker>")) && !bytes.Contains(body, []byte("<Days>")) {
		return &Refusal{Status: http.StatusBadRequest, Code: "MalformedXML"}
	}
	return nil
}
