package server

import (
	"net/http"
	"strings"

	"cairn/s3api/wire/routing"
)

const drillNotice = "This store is a drill of a backup, and serves only reads."

// readOnlyS3 rejects the requests that could change the store of a drill. For other stores, it returns h.
func (s *Server) readOnlyS3(h http.Handler) http.Handler {
	if !s.core.IsDrill() {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		// Archived objects cannot be read without RestoreObject. Forms and the calls of other APIs use POST too.
		restores := r.Method == http.MethodPost && query.Has("restore") && !query.Has("uploads") && !query.Has("uploadId") &&
			!query.Has("delete") && !strings.Contains(r.Header.Get("Content-Type"), "form-data") && r.URL.Path != "/"
		if restores || (isRead(r) && !query.Has("Action")) {
			h.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte("<Error><Code>AccessDenied</Code><Message>" + drillNotice + "</Message></Error>")) // the client may be gone
		routing.Abandon(w, r)
	})
}

// readOnlyAdmin is readOnlyS3 for the admin API.
func (s *Server) readOnlyAdmin(h http.Handler) http.Handler {
	if !s.core.IsDrill() {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isRead(r) || r.URL.Path == "/v1/verify" {
			h.ServeHTTP(w, r)
			return
		}
		http.Error(w, drillNotice, http.StatusConflict)
	})
}

func isRead(r *http.Request) bool {
	return r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
}
