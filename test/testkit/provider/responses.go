package provider

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
)

const archiveClass = "DEEP_ARCHIVE"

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
	switch {
	case got.Code != http.StatusOK:
	case q.Method == http.MethodHead && q.key != "":
		s.changeHead(q, header)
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

func (s *Server) changeHead(q *request, header http.Header) {
	if s.isArchived(q.object()) {
		header.Set("X-Amz-Storage-Class", archiveClass)
	}
	if s.profile.Head != nil {
		s.profile.Head(q.Request, header)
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
		if s.isArchived(q.bucket + "/" + key) {
			entries[i] = strings.Replace(entry, "<StorageClass>STANDARD<", "<StorageClass>"+archiveClass+"<", 1)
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
