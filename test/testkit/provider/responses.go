package provider

import (
	"encoding/xml"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// respond sends the store's response as the provider would.
func (s *Server) respond(w http.ResponseWriter, q *request, got *httptest.ResponseRecorder) {
	header, body := w.Header(), got.Body.String()
	for name, values := range got.Result().Header {
		if name = http.CanonicalHeaderKey(name); name != "Server" {
			header[name] = values
		}
	}
	if id := header.Get("X-Amz-Version-Id"); s.profile.Generations && id != "" {
		header.Del("X-Amz-Version-Id")
		header.Set("X-Goog-Generation", id)
	}
	if q.key != "" && got.Code < http.StatusMultipleChoices {
		s.changeObject(q, header, len(body))
	}
	switch {
	case got.Code != http.StatusOK:
	case q.Method == http.MethodHead && q.key != "" && s.profile.Head != nil:
		s.profile.Head(q.Request, header)
	case q.Method == http.MethodGet && q.key == "":
		header.Del("Content-Length")
		body = s.showArchived(q, body)
		if s.profile.Generations && q.query.Has("versions") {
			body = toGenerations(body)
		}
	}
	w.WriteHeader(got.Code)
	_, _ = w.Write([]byte(body)) // the client may have gone
}

// changeObject changes the successful response to a request for an object, and counts its bytes.
func (s *Server) changeObject(q *request, header http.Header, bytes int) {
	if !q.writes() {
		s.archiveOf(q.object()).show(header)
	}
	if s.profile.SilentExpiry {
		header.Del("X-Amz-Expiration")
	}
	if s.profile.AnnouncesOldExpiry && header.Get("X-Amz-Version-Id") != "" {
		s.announceOldExpiry(q, header)
	}
	if q.Method == http.MethodGet {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.used.Downloads += int64(bytes)
	}
}

// announceOldExpiry names the first rule for noncurrent versions that has a matching prefix and no tag.
func (s *Server) announceOldExpiry(q *request, header http.Header) {
	var setting struct {
		Rule []struct {
			ID     string
			Filter struct {
				Prefix    string
				AndPrefix string `xml:"And>Prefix"`
				Tag       *struct{}
			}
			Days int `xml:"NoncurrentVersionExpiration>NoncurrentDays"`
		}
	}
	_ = xml.Unmarshal(s.sendOwn(q, http.MethodGet, "/"+q.bucket+"?lifecycle=", "").Body.Bytes(), &setting) // an error has no rules
	header.Del("X-Amz-Expiration")
	for _, rule := range setting.Rule {
		if f := rule.Filter; rule.Days > 0 && f.Tag == nil && strings.HasPrefix(q.key, f.Prefix+f.AndPrefix) {
			date := time.Now().UTC().AddDate(0, 0, rule.Days).Format(http.TimeFormat)
			header.Set("X-Amz-Expiration", fmt.Sprintf("expiry-date=%q, rule-id=%q", date, rule.ID))
			return
		}
	}
}

// showArchived changes the class of the archived objects in a listing.
func (s *Server) showArchived(q *request, listing string) string {
	entries := strings.Split(listing, "<Key>")
	for i, entry := range entries {
		key, _, _ := strings.Cut(entry, "</Key>")
		if key = html.UnescapeString(key); q.query.Has("encoding-type") {
			key, _ = url.QueryUnescape(key)
		}
		if class := s.archiveOf(q.bucket + "/" + key).class; class != "" {
			entries[i] = strings.Replace(entry, "<StorageClass>STANDARD<", "<StorageClass>"+class+"<", 1)
		}
	}
	return strings.Join(entries, "<Key>")
}

// toGenerations converts a listing of versions to Google's format, which has no delete markers. It keeps the order and
// the IDs of the store.
func toGenerations(listing string) string {
	listing = regexp.MustCompile(`(?s)<DeleteMarker>.*?</DeleteMarker>`).ReplaceAllString(listing, "")
	return strings.NewReplacer(
		"ListVersionsResult", "ListBucketResult", "VersionIdMarker>", "GenerationMarker>", "KeyMarker>", "Marker>", "VersionId>", "Generation>",
	).Replace(listing)
}

// fromGenerations converts Google's parameters for versions to those of S3.
func fromGenerations(r *http.Request) {
	names := map[string]string{"generation": "versionId"}
	if r.URL.Query().Has("versions") {
		names = map[string]string{"marker": "key-marker", "generation-marker": "version-id-marker"}
	}
	parameters := strings.Split(r.URL.RawQuery, "&")
	for i, parameter := range parameters {
		if name, value, _ := strings.Cut(parameter, "="); names[name] != "" {
			parameters[i] = names[name] + "=" + value
		}
	}
	r.URL.RawQuery = strings.Join(parameters, "&")
}
