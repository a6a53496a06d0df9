package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
)

//go:embed app
var app embed.FS

// policy limits the pages to their own server and forbids other pages to frame them. Scripts can still set styles,
// which browsers do not count as inline styles. The only code that turns text into a document is the XML parser.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:; media-src 'self'; connect-src 'self'; frame-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types xml"

// page is a file of the console, compressed once.
type page struct {
	kind, tag   string
	text, small []byte
}

// pages are all files by their paths. The first page links to the others with a mark that changes when any of them does
// (app/MARK/main.js). So browsers cache them permanently and request only the first page again. Without a mark, or with
// that of another software version, which an open tab or another node may have, the current file is returned.
type pages struct {
	files map[string]*page
	first map[look]*page
	mark  string
}

// look is what differs between first pages, so that the browser shows the right one before any script has loaded.
// Scripts set cookies for it. They are only hints: the server checks the session at each request.
type look struct {
	theme string
	known bool // the sign-in form is hidden
}

func lookOf(r *http.Request) (l look) {
	if c, err := r.Cookie("cairn-theme"); err == nil && (c.Value == "light" || c.Value == "dark") {
		l.theme = c.Value
	}
	_, err := r.Cookie("cairn-known")
	l.known = err == nil
	return l
}

// servePages returns the handler of the files. Its first request prepares them, because that would be an eighth of the
// work of a start, and many servers never show a page.
func servePages(logins []string) http.HandlerFunc {
	prepare := sync.OnceValues(func() (*pages, error) { return newPages(logins) })
	return func(w http.ResponseWriter, r *http.Request) {
		all, err := prepare()
		if err != nil {
			refuse(w, http.StatusInternalServerError, "cannot prepare the console's pages: "+err.Error())
			return
		}
		all.ServeHTTP(w, r)
	}
}

// newPages reads and compresses the files. The first page contains the logins, so that signing in needs no more
// requests.
func newPages(logins []string) (*pages, error) {
	texts := map[string][]byte{}
	sum := sha256.New()
	err := fs.WalkDir(app, "app", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := app.ReadFile(name)
		texts[d.Name()] = text
		fmt.Fprintf(sum, "%s %d\n%s", name, len(text), text)
		return err
	})
	if err != nil {
		return nil, err
	}
	all := &pages{files: map[string]*page{}, first: map[look]*page{}, mark: hex.EncodeToString(sum.Sum(nil)[:8])}
	for _, theme := range []string{"", "light", "dark"} {
		for known, hidden := range map[bool]string{false: "", true: " hidden"} {
			placeholders := strings.NewReplacer(`"app/`, `"app/`+all.mark+`/`, "THEME", theme, "HIDDEN", hidden, "LOGINS", loginButtons(logins))
			text := placeholders.Replace(string(texts["index.html"]))
			if all.first[look{theme, known}], err = newPage("", []byte(text)); err != nil {
				return nil, err
			}
		}
	}
	delete(texts, "index.html")
	for name, text := range compactFiles(texts) {
		if all.files["/app/"+name], err = newPage(path.Ext(name), text); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// loginButtons returns the buttons of the first page for signing in at identity providers.
func loginButtons(names []string) string {
	if len(names) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString(`<div class="elsewhere">`)
	for _, name := range names {
		name = html.EscapeString(name)
		fmt.Fprintf(&b, "\n"+`<button type="button" class="button soon" data-login="%s" disabled>Sign in with %[1]s</button>`, name)
	}
	b.WriteString("\n" + `<p class="problem" role="alert"></p><p class="or"><span>or</span></p></div>`)
	return b.String()
}

func newPage(ext string, text []byte) (*page, error) {
	sum := sha256.Sum256(text)
	p := &page{tag: `"` + hex.EncodeToString(sum[:8]) + `"`, text: text}
	switch ext { // the system's table may not have them
	case ".js":
		p.kind = "text/javascript; charset=utf-8"
	case ".css":
		p.kind = "text/css; charset=utf-8"
	case "":
		p.kind = "text/html; charset=utf-8"
	case ".svg":
		p.kind = "image/svg+xml"
	default:
		return nil, fmt.Errorf("pages have no files of type %s", ext)
	}
	var b bytes.Buffer
	z, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err = z.Write(text); err == nil {
		err = z.Close()
	}
	p.small = b.Bytes()
	return p, err
}

// find returns the file of a path, and whether the path has the current mark.
func (all *pages) find(name string) (p *page, marked bool) {
	if rest, ok := strings.CutPrefix(name, "/app/"); ok {
		if mark, file, ok := strings.Cut(rest, "/"); ok {
			return all.files["/app/"+file], mark == all.mark
		}
	}
	return all.files[name], false
}

func (all *pages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p, marked := all.find(r.URL.Path)
	vary := "Accept-Encoding"
	if r.URL.Path == "/" {
		p, vary = all.first[lookOf(r)], "Accept-Encoding, Cookie"
	}
	if p == nil {
		http.NotFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "same-origin") // without a referrer, browsers do not tell this server where a form comes from (api/zip)
	h.Set("Cache-Control", "no-cache")      // requested again; a 304 if nothing has changed
	if marked {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	h.Set("Etag", p.tag)
	h.Set("Vary", vary)
	h.Set("Content-Type", p.kind)
	if strings.Contains(r.Header.Get("If-None-Match"), p.tag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	body := p.text
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = p.small
	}
	_, _ = w.Write(body) // the client is gone
}
