package provider

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// The classes in which an object can be archived. With IntelligentTiering, it is in an archive tier.
const (
	Glacier            = "GLACIER"
	DeepArchive        = "DEEP_ARCHIVE"
	IntelligentTiering = "INTELLIGENT_TIERING"
)

// archivedObject is the state of all versions of a key. The zero value is that of a key that was never archived.
type archivedObject struct {
	class          string
	ready, expires time.Time // of its retrieval; zero: none was requested, or it never expires
}

func (a archivedObject) retrieving() bool { return time.Now().Before(a.ready) }

func (a archivedObject) frozen() bool {
	expired := !a.expires.IsZero() && time.Now().After(a.expires)
	return a.class != "" && (a.ready.IsZero() || a.retrieving() || expired)
}

// show adds the state to the header of a response.
func (a archivedObject) show(header http.Header) {
	if a.class == "" {
		return
	}
	header.Set("X-Amz-Storage-Class", a.class)
	if a.class == IntelligentTiering && a.frozen() {
		header.Set("X-Amz-Archive-Status", "ARCHIVE_ACCESS")
	}
	if a.retrieving() {
		header.Set("X-Amz-Restore", `ongoing-request="true"`)
	} else if !a.frozen() && !a.expires.IsZero() {
		header.Set("X-Amz-Restore", fmt.Sprintf(`ongoing-request="false", expiry-date=%q`, a.expires.UTC().Format(http.TimeFormat)))
	}
}

// SetArchived moves all versions of a key to the class DEEP_ARCHIVE, in which they cannot be read, or back.
func (s *Server) SetArchived(bucket, key string, archived bool) {
	class := ""
	if archived {
		class = DeepArchive
	}
	s.Archive(bucket, key, class)
}

// Archive is SetArchived with a class. RestoreObject makes the key readable after the time of SetRetrievalTime.
func (s *Server) Archive(bucket, key, class string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.archived[bucket+"/"+key] = archivedObject{class: class}
}

// SetRetrievalTime sets how long later retrievals take. The default is 12 hours.
func (s *Server) SetRetrievalTime(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retrievalTime = d
}

// Retrievals returns the number of RestoreObject requests for archived keys so far, including rejected ones.
func (s *Server) Retrievals() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.retrievals
}

func (s *Server) archiveOf(object string) archivedObject {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.archived[object]
}

func (s *Server) checkArchive(q *request) *Refusal {
	a := s.archiveOf(q.object())
	readsData := q.Method == http.MethodGet && !slices.ContainsFunc([]string{"tagging", "acl", "retention", "legal-hold"}, q.query.Has)
	switch {
	case readsData && a.frozen():
		return &Refusal{Status: http.StatusForbidden, Code: "InvalidObjectState"}
	case a.class != "" && q.Method == http.MethodPost && q.query.Has("restore"):
		return s.restore(q)
	}
	return nil
}

// restore responds to RestoreObject as AWS does. For the days, see github.com/s3tools/s3cmd/issues/1377.
func (s *Server) restore(q *request) *Refusal {
	var asked struct{ Days int }
	malformed := xml.Unmarshal(q.peekBody(), &asked)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retrievals++
	a, status := s.archived[q.object()], http.StatusOK
	switch tiered := a.class == IntelligentTiering; {
	case malformed != nil:
		return &Refusal{Status: http.StatusBadRequest, Code: "MalformedXML"}
	case tiered != (asked.Days == 0):
		return &Refusal{Status: http.StatusBadRequest, Code: "InvalidArgument", Message: "Days are for all classes but Intelligent-Tiering."}
	case a.retrieving():
		return &Refusal{Status: http.StatusConflict, Code: "RestoreAlreadyInProgress"}
	case a.frozen():
		a.ready, status = time.Now().Add(s.retrievalTime), http.StatusAccepted
	case tiered:
		return &Refusal{Status: http.StatusForbidden, Code: "InvalidObjectState"}
	}
	if asked.Days > 0 {
		const day = 24 * time.Hour
		a.expires = time.Now().Add(max(0, time.Until(a.ready)) + time.Duration(asked.Days+1)*day).Truncate(day)
	}
	s.archived[q.object()] = a
	return &Refusal{Status: status}
}
