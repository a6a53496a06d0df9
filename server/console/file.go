package console

import (
	"net/http"
	"path"
	"slices"
	"strings"

	"cairn/s3api/auth/sigv4"
)

// shown returns the types as which objects can be shown. None runs scripts at the console's origin: types that could
// are shown in a sandbox without scripts and without an origin. The type of the object itself does not matter, because
// the page requests one of these.
func shown() []string {
	return []string{
		"image/png", "image/jpeg", "image/gif", "image/webp", "image/avif", "image/bmp", "image/x-icon", "image/svg+xml",
		"video/mp4", "video/webm", "video/ogg", "video/quicktime", "audio/mpeg", "audio/mp4", "audio/ogg", "audio/wav", "audio/flac", "audio/webm",
		"text/plain", pdf,
	}
}

// pdf opens in the browser's own viewer, which cannot access the page around it and does not work in a sandbox.
const pdf = "application/pdf"

func (c *console) file(w http.ResponseWriter, r *http.Request, p *Person) {
	q := r.URL.Query()
	show := q.Get("show")
	if show != "" && !slices.Contains(shown(), show) {
		refuse(w, http.StatusBadRequest, "objects can’t be shown as "+show)
		return
	}
	query := ""
	if v := q.Get("version"); v != "" {
		query = "versionId=" + sigv4.EscapeQuery(v)
	}
	header := http.Header{}
	for _, name := range []string{"Range", "If-Range", "If-None-Match"} {
		if v := r.Header.Get(name); v != "" {
			header.Set(name, v)
		}
	}
	c.callS3(&fileAnswer{ResponseWriter: w, show: show, name: fileName(q.Get("key"))}, r, p, http.MethodGet, q.Get("bucket"), q.Get("key"), query, header, nil, 0)
}

// fileAnswer is an object with headers that are safe for a browser.
type fileAnswer struct {
	http.ResponseWriter
	show, name string
	failed     func(status int) // responds instead of S3's error document; nil: that is passed on

	begun, replaced bool
}

// Unwrap implements the interface that http.ResponseController needs.
func (f *fileAnswer) Unwrap() http.ResponseWriter { return f.ResponseWriter }

func (f *fileAnswer) Write(p []byte) (int, error) {
	if !f.begun {
		f.WriteHeader(http.StatusOK)
	}
	if f.replaced {
		return len(p), nil
	}
	return f.ResponseWriter.Write(p)
}

func (f *fileAnswer) WriteHeader(status int) {
	f.begun = true
	h := f.Header()
	for sent := range h {
		name := http.CanonicalHeaderKey(sent) // S3 writes some names in lower case
		if strings.HasPrefix(name, "X-Amz-") || name == "Set-Cookie" || name == "Cache-Control" || name == "Expires" || name == "Content-Encoding" && f.show == "" {
			delete(h, sent)
		}
	}
	h.Set("Cache-Control", "no-store") // a cache would outlive the session or the link
	if f.replaced = f.failed != nil && status >= 400; f.replaced {
		h.Del("Content-Length")
		f.failed(status)
		return
	}
	disposition := "attachment"
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'self'; sandbox")
	switch {
	case status >= 400:
		h.Set("Content-Type", "text/plain; charset=utf-8")
		disposition = "inline"
	case f.show == "":
		h.Set("Content-Type", "application/octet-stream")
	default:
		disposition = "inline"
		h.Set("Content-Type", f.show)
		if f.show == "text/plain" {
			h.Set("Content-Type", "text/plain; charset=utf-8")
		}
		if f.show == pdf {
			h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; object-src 'self'; plugin-types application/pdf; frame-ancestors 'self'")
		}
	}
	h.Set("Content-Disposition", disposition+"; filename*=UTF-8''"+sigv4.EscapeQuery(f.name))
	f.ResponseWriter.WriteHeader(status)
}

// fileName returns the name under which a browser saves an object.
func fileName(key string) string {
	name := path.Base("/" + strings.TrimRight(key, "/"))
	if name == "/" || name == "." || name == ".." {
		return "object"
	}
	return name
}
