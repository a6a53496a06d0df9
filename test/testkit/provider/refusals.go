package provider

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
)

// request is a client's request, with the store behind the provider.
type request struct {
	*http.Request
	bucket, key string
	query       url.Values
	store       http.Handler
}

func (q *request) object() string { return q.bucket + "/" + q.key }

func (q *request) writes() bool { return q.Method != http.MethodGet && q.Method != http.MethodHead }

func (q *request) putsObject() bool {
	return q.Method == http.MethodPut && q.key != "" && q.URL.RawQuery == ""
}

func (q *request) putsPart() bool { return q.Method == http.MethodPut && q.query.Has("partNumber") }

func (q *request) completes() bool { return q.Method == http.MethodPost && q.query.Has("uploadId") }

func (q *request) hasHeader(name string) bool { return q.Header.Get(name) != "" }

// peekBody returns the body, and leaves it for the store.
func (q *request) peekBody() []byte {
	body, _ := io.ReadAll(q.Body) // the store rejects an incomplete one
	q.Body = io.NopCloser(bytes.NewReader(body))
	return body
}

// refusal returns the provider's own response to a request, or nil.
func (s *Server) refusal(q *request) *Refusal {
	for _, check := range []func(*request) *Refusal{
		s.checkFaults, s.checkRegion, s.checkCredentials, s.checkFeatures, s.checkChecksums,
		s.checkRules, s.checkLock, s.checkCaps, s.checkArchive, s.checkParts, s.checkKeyRate,
	} {
		if refusal := check(q); refusal != nil {
			return refusal
		}
	}
	return nil
}

func (s *Server) checkFaults(q *request) *Refusal {
	s.mu.Lock()
	s.requests++
	number, fault := s.requests, s.fault
	s.mu.Unlock()
	if fault != nil {
		if refusal := fault(q.Request); refusal != nil {
			return refusal
		}
	}
	every, hiccups := s.profile.HiccupEvery, s.profile.Hiccups
	if every == 0 || number%every != 0 {
		return nil
	}
	refusal := hiccups[number/every%len(hiccups)]
	if q.Method == http.MethodHead && refusal.Status == http.StatusForbidden { // without its code, no client could tell it from a denial
		return nil
	}
	return &refusal
}

func (s *Server) checkRegion(q *request) *Refusal {
	if s.profile.Redirect == 0 {
		return nil
	}
	served := HomeRegion
	if labels := strings.Split(q.Host, "."); len(labels) == 4 && labels[0] == "s3" {
		served = labels[1]
	}
	region := served
	if q.bucket != "" {
		s.mu.Lock()
		region = cmp.Or(s.regions[q.bucket], HomeRegion)
		s.mu.Unlock()
	}
	header := http.Header{"X-Amz-Bucket-Region": {region}}
	auth, signed, _ := sigv4.Parse(signable(q.Request))
	switch {
	case region != served && s.profile.Redirect == http.StatusTemporaryRedirect:
		return &Refusal{Status: s.profile.Redirect, Code: "TemporaryRedirect", Header: header}
	case region != served:
		return &Refusal{Status: s.profile.Redirect, Code: "PermanentRedirect", Header: header}
	case signed && auth.Region != region:
		return &Refusal{Status: http.StatusBadRequest, Code: "AuthorizationHeaderMalformed", Header: header}
	}
	return nil
}

func (s *Server) checkCredentials(q *request) *Refusal {
	s.mu.Lock()
	blocked := s.blocked
	s.mu.Unlock()
	r := signable(q.Request)
	auth, signed, malformed := sigv4.Parse(r)
	switch {
	case malformed != nil:
		return &Refusal{Status: http.StatusBadRequest, Code: malformed.Code}
	case !signed && blocked:
		return &Refusal{Status: http.StatusForbidden, Code: "AccessDenied"}
	case !signed:
		return nil
	case auth.AccessKey != s.keys.AccessKey, q.Header.Get("X-Amz-Security-Token") != s.keys.Token:
		return &Refusal{Status: http.StatusForbidden, Code: "InvalidAccessKeyId"}
	}
	if _, wrong := s.signer.Check(r, &auth, s.keys.SecretKey); wrong != nil {
		return &Refusal{Status: http.StatusForbidden, Code: wrong.Code}
	}
	return nil
}

func (s *Server) checkFeatures(q *request) *Refusal {
	if name := s.profile.Knows.unknown(q); name != "" {
		return &Refusal{Status: http.StatusNotImplemented, Code: "NotImplemented", Message: "The parameter " + name + " is not implemented."}
	}
	if q.writes() && slices.ContainsFunc(s.profile.UnknownWrites, q.hasHeader) {
		return &Refusal{Status: http.StatusNotImplemented, Code: "NotImplemented"}
	}
	return nil
}

func (s *Server) checkChecksums(q *request) *Refusal {
	if (!q.putsObject() && !q.putsPart()) || q.hasHeader("X-Amz-Copy-Source") {
		return nil
	}
	md5 := q.hasHeader("Content-Md5")
	other := slices.ContainsFunc([]string{"X-Amz-Checksum-Sha256", "X-Amz-Checksum-Crc32", "X-Amz-Checksum-Crc64nvme"}, q.hasHeader)
	tooMany := s.profile.OneChecksum && md5 && other
	missing := s.profile.LockNeedsChecksum && !md5 && !other && s.isLocked(q)
	if tooMany || missing {
		return &Refusal{Status: http.StatusBadRequest, Code: "InvalidRequest"}
	}
	return nil
}

// isLocked reports whether the object of a request gets a retention.
func (s *Server) isLocked(q *request) bool {
	if q.hasHeader("X-Amz-Object-Lock-Mode") {
		return true
	}
	return strings.Contains(s.sendOwn(q, http.MethodGet, "/"+q.bucket+"?object-lock=", "").Body.String(), "<DefaultRetention>")
}

func (s *Server) checkParts(q *request) *Refusal {
	if s.profile.Completes == nil || (!q.putsPart() && !q.completes()) {
		return nil
	}
	var listed struct {
		Numbers []int `xml:"Part>PartNumber"`
	}
	if q.completes() {
		_ = xml.Unmarshal(q.peekBody(), &listed) // the store rejects a malformed one
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	id := q.query.Get("uploadId")
	if s.parts[id] == nil {
		s.parts[id] = map[int]int64{}
	}
	if number, err := strconv.Atoi(q.query.Get("partNumber")); err == nil {
		s.parts[id][number] = q.ContentLength
	}
	var sizes []int64
	for _, number := range listed.Numbers {
		sizes = append(sizes, s.parts[id][number])
	}
	if len(sizes) > 0 && !s.profile.Completes(sizes, len(s.parts[id])) {
		return &Refusal{Status: http.StatusBadRequest, Code: "InvalidPart"}
	}
	return nil
}

func (s *Server) checkKeyRate(q *request) *Refusal {
	if s.profile.KeyWriteInterval == 0 || (!q.putsObject() && !q.completes()) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.written[q.object()]) < s.profile.KeyWriteInterval {
		return &Refusal{Status: http.StatusTooManyRequests, Code: "TooManyRequests"}
	}
	s.written[q.object()] = time.Now()
	return nil
}
