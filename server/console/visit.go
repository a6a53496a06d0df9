package console

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/wire/routing"
	"cairn/server/console/links"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/terminal"
)

// Pages of share links, for people without keys. They have no scripts and need none, and all their URLs are relative:
//
//	link/TOKEN             the file, or the files of the folder
//	link/TOKEN?p=sub/      a folder in it, and with after=... its next files
//	link/TOKEN?f=sub/name  a file in it
//	link/TOKEN?...&as=save or &as=TYPE  the bytes of the file, to be saved or shown; see file.go
//	link/TOKEN?p=sub/&as=zip  all files of the folder
//
// What a parameter names is appended to the key of the link, so nothing outside of it can be named.

// visitPolicy allows a style sheet, images and sound from the console, and no scripts.
const visitPolicy = "default-src 'none'; style-src 'self'; img-src 'self'; media-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'"

// visit is one request of a visitor.
type visit struct {
	c    *console
	w    http.ResponseWriter
	r    *http.Request
	link links.Link
	as   *Person // the creator of the link
}

func (c *console) visit(w http.ResponseWriter, r *http.Request) {
	v := &visit{c: c, w: w, r: r}
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Robots-Tag", "noindex, nofollow")
	l, keys, err := c.cfg.Links.Open(r.Context(), r.PathValue("token"))
	switch {
	case errs.Is(err, errs.NotFound):
		var event *Event // S3 records all other visits
		v.w, event = c.withAudit(w, r, "OpenShareLink", nil)
		event.Params = linkParams(r.PathValue("token"))
		v.serveErrorPage(http.StatusNotFound, "This link does not work", "It has expired, or it was revoked. Ask the sender for a new one.")
		return
	case err != nil:
		c.cfg.Logger.Warn("cannot open share link", "err", err)
		v.serveErrorPage(http.StatusServiceUnavailable, "Try again later", "The store is not available at the moment.")
		return
	}
	v.link = l
	v.as = &Person{Keys: keys, ARN: l.By, Account: l.Session.Account, Until: l.Until, agent: strings.TrimSpace("cairn-link/" + l.ID + " " + r.UserAgent())}
	q := r.URL.Query()
	as := q.Get("as")
	switch {
	case l.Folder && as == "zip":
		v.serveZip(l.Key + q.Get("p"))
	case l.Folder && q.Get("f") == "": // for S3, an empty key would mean the listing of the bucket
		v.serveFolderPage(q.Get("p"), q.Get("after"))
	case as != "":
		v.serveContent(v.key(), as)
	default:
		v.serveFilePage(v.key())
	}
}

// key returns the key of the file that the visitor requests.
func (v *visit) key() string {
	if v.link.Folder {
		return v.link.Key + v.r.URL.Query().Get("f")
	}
	return v.link.Key
}

func (v *visit) version() string {
	if v.link.Version == "" {
		return ""
	}
	return "versionId=" + sigv4.EscapeQuery(v.link.Version)
}

// serveContent responds with the file itself.
func (v *visit) serveContent(key, as string) {
	if as == "save" {
		as = ""
	} else if !slices.Contains(shown(), as) {
		v.serveErrorPage(http.StatusBadRequest, "This file can’t be shown", "Download it instead.")
		return
	}
	header := http.Header{}
	for _, name := range []string{"Range", "If-Range", "If-None-Match"} {
		if h := v.r.Header.Get(name); h != "" {
			header.Set(name, h)
		}
	}
	failed := func(status int) { v.serveS3Error(&client.Error{Status: status}) } // S3's errors name the bucket and the credentials
	v.c.callS3(&fileAnswer{ResponseWriter: v.w, show: as, name: fileName(key), failed: failed}, v.r, v.as, v.r.Method, v.link.Bucket, key, v.version(), header, nil, 0)
}

func (v *visit) serveZip(prefix string) {
	first, err := v.c.list(v.r, v.as, v.link.Bucket, prefix, "")
	if err != nil {
		v.serveS3Error(err)
		return
	}
	v.c.sendZip(v.w, v.r, v.as, v.link.Bucket, prefix, func(a *archive) error {
		a.omitDenied = true
		a.check = func() error { // the visitor's credentials outlive a revoked link
			_, _, err := v.c.cfg.Links.Open(v.r.Context(), v.r.PathValue("token"))
			return err
		}
		return a.below(prefix, first)
	})
}

// previewType returns the type as which a browser may show a file, or "" if it can only be saved.
func previewType(name string) string {
	return map[string]string{
		".png": "image/png", ".jpg": "image/jpeg", ".jpeg": "image/jpeg", ".gif": "image/gif", ".webp": "image/webp", ".avif": "image/avif", ".svg": "image/svg+xml", ".bmp": "image/bmp",
		".mp4": "video/mp4", ".m4v": "video/mp4", ".webm": "video/webm", ".mov": "video/quicktime", ".mp3": "audio/mpeg", ".m4a": "audio/mp4", ".ogg": "audio/ogg", ".wav": "audio/wav", ".flac": "audio/flac",
		".txt": "text/plain", ".md": "text/plain", ".csv": "text/plain", ".log": "text/plain", ".pdf": pdf,
	}[strings.ToLower(path.Ext(name))]
}

func (v *visit) serveFilePage(key string) {
	size := ""
	var k client.Recorder
	k.Sink = func(code int, h http.Header) io.Writer { // the headers are valid only now
		if n, err := strconv.ParseInt(h.Get("Content-Length"), 10, 64); err == nil && code == http.StatusOK {
			size = status.Bytes(n)
		}
		return &k.Body
	}
	v.c.callS3(&k, v.r, v.as, http.MethodHead, v.link.Bucket, key, v.version(), http.Header{}, nil, 0)
	if k.Status != http.StatusOK {
		v.serveS3Error(&client.Error{Status: k.Status})
		return
	}
	self := "?"
	if v.link.Folder {
		self = "?f=" + sigv4.EscapeQuery(v.r.URL.Query().Get("f")) + "&"
	}
	name := fileName(key)
	url := func(as string) string { return html.EscapeString(self + "as=" + sigv4.EscapeQuery(as)) }
	var b strings.Builder
	if v.link.Folder {
		fmt.Fprintf(&b, `<p><a href="%s">All files</a></p>`, html.EscapeString(folderURL(path.Dir(v.r.URL.Query().Get("f")))))
	}
	fmt.Fprintf(&b, `<div class="head"><div><h1><bdi>%s</bdi></h1><p class="quiet">%s</p></div><a class="button main" href="%s" download>Download</a></div>`, terminal.HTML(name), size, url("save"))
	show := previewType(name)
	switch kind, _, _ := strings.Cut(show, "/"); kind {
	case "image":
		fmt.Fprintf(&b, `<figure class="preview"><img src="%s" alt="Preview of %s"></figure>`, url(show), terminal.HTML(name))
	case "video":
		fmt.Fprintf(&b, `<figure class="preview"><video src="%s" controls preload="metadata"></video></figure>`, url(show))
	case "audio":
		fmt.Fprintf(&b, `<figure class="preview"><audio src="%s" controls preload="metadata"></audio></figure>`, url(show))
	case "text", "application":
		fmt.Fprintf(&b, `<p><a class="button" href="%s">View in the browser</a></p>`, url(show))
	}
	v.servePage(http.StatusOK, name, b.String())
}

// folderURL returns the address of a folder, relative to the page.
func folderURL(folder string) string {
	if folder == "." || folder == "" {
		return "?"
	}
	return "?p=" + sigv4.EscapeQuery(strings.TrimSuffix(folder, "/")+"/")
}

// list returns a page of a listing, and its size in bytes.
func (v *visit) list(query client.ListQuery) (l client.Page, size int64, err error) {
	release, err := v.c.listings.acquire(v.r.Context(), v.as.Account)
	if err != nil {
		return l, 0, err
	}
	defer release()
	var k client.Recorder
	l, err = v.c.listPage(v.r.Context(), v.r, v.as, &k, v.link.Bucket, query)
	if err == nil {
		err = v.omitUnshared(&l)
	}
	return l, int64(k.Body.Len()), err
}

// serveFolderPage responds with the page of a folder: up to 1000 files at a time.
func (v *visit) serveFolderPage(below, after string) {
	prefix := v.link.Key + below
	key, err := v.positionKey()
	if err != nil {
		v.serveS3Error(err)
		return
	}
	query := client.ListQuery{Prefix: prefix, Delimiter: "/", After: client.Position{Token: openPosition(&key, after)}}
	l, size, err := v.list(query)
	if err != nil {
		v.serveS3Error(err)
		return
	}
	var memory routing.Lease
	defer memory.Release()
	if !memory.TakeCapped(v.c.folders, v.as.quotaKey(), size) {
		refuseRequest(v.w, v.r, http.StatusTooManyRequests, routing.NoMemory(v.c.cfg.DocumentBytesMax).Error())
		return
	}
	name := fileName(prefix)
	if prefix == "" {
		name = v.link.Bucket
	}
	v.beginPage(http.StatusOK, name)
	b := bufio.NewWriterSize(v.w, 16<<10) // escaping makes the page up to 17 times as large as its names
	if below != "" {
		fmt.Fprintf(b, `<p><a href="%s">Parent folder</a></p>`, html.EscapeString(folderURL(path.Dir(strings.TrimSuffix(below, "/")))))
	}
	fmt.Fprintf(b, `<div class="head"><div><h1><bdi>%s</bdi></h1></div><a class="button main" href="%s" download>Download all (ZIP)</a></div>`,
		terminal.HTML(name), html.EscapeString("?p="+sigv4.EscapeQuery(below)+"&as=zip"))
	fmt.Fprint(b, `<table class="list" aria-label="Files"><thead><tr><th scope="col">Name</th><th scope="col" class="num">Size</th><th scope="col"><span class="off-screen">Download</span></th></tr></thead><tbody>`)
	rows := 0
	for i := range l.Entries {
		e := &l.Entries[i]
		rel := e.Key[len(v.link.Key):]
		label := terminal.HTML(strings.TrimPrefix(rel, below))
		switch {
		case e.Key == prefix: // the marker of the folder itself
			continue
		case e.Folder:
			fmt.Fprintf(b, `<tr><td><a href="%s"><bdi>%s</bdi></a></td><td></td><td></td></tr>`, html.EscapeString("?p="+sigv4.EscapeQuery(rel)), label)
		default:
			url := html.EscapeString("?f=" + sigv4.EscapeQuery(rel))
			fmt.Fprintf(b, `<tr><td><a href="%s"><bdi>%s</bdi></a></td><td class="num">%s</td><td class="end"><a href="%[1]s&amp;as=save" download aria-label="Download %[2]s">Download</a></td></tr>`, url, label, status.Bytes(e.Size))
		}
		rows++
	}
	fmt.Fprint(b, "</tbody></table>")
	if rows == 0 && l.Next == nil {
		fmt.Fprint(b, `<p class="quiet">This folder is empty.</p>`)
	}
	if l.Next != nil {
		token := sealPosition(&key, l.Next.Token)
		fmt.Fprintf(b, `<p><a class="button" href="%s">More files</a></p>`, html.EscapeString("?p="+sigv4.EscapeQuery(below)+"&after="+token))
	}
	_ = b.Flush() // the client is gone
	v.endPage()
}

// serveS3Error responds with the page for files that S3 does not return to the creator of the link.
func (v *visit) serveS3Error(err error) {
	status := http.StatusServiceUnavailable
	if e := client.AsError(err); e != nil {
		status = e.Status
	}
	switch status {
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		v.serveErrorPage(status, "This file no longer exists", "It was deleted or moved. Ask the sender for a new link.")
	case http.StatusRequestedRangeNotSatisfiable:
		v.serveErrorPage(status, "This file has changed", "Download it again.")
	case http.StatusForbidden, http.StatusBadRequest:
		v.serveErrorPage(http.StatusForbidden, "This link no longer works", "Its creator no longer has access to this file or may not share it, or the file is archived.")
	default:
		if !errors.Is(err, context.Canceled) {
			v.c.cfg.Logger.Info("cannot serve share link", "link", v.link.ID, "err", err)
		}
		v.serveErrorPage(http.StatusServiceUnavailable, "Try again later", "The store is not available at the moment.")
	}
}

// refuseRequest sends an error as a page to the visitor of a link, and as JSON to the scripts of the console.
func refuseRequest(w http.ResponseWriter, r *http.Request, status int, message string) {
	if r.PathValue("token") == "" {
		refuse(w, status, message)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	(&visit{w: w}).serveErrorPage(status, "Try again later", "The request failed because "+message+".")
}

func (v *visit) serveErrorPage(status int, title, text string) {
	v.servePage(status, title, fmt.Sprintf(`<div class="empty"><h1>%s</h1><p>%s</p></div>`, terminal.HTML(title), terminal.HTML(text)))
}

// servePage responds with a page. body is HTML in which every name is escaped.
func (v *visit) servePage(status int, title, body string) {
	v.beginPage(status, title)
	fmt.Fprint(v.w, body)
	v.endPage()
}

func (v *visit) beginPage(status int, title string) {
	h := v.w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", visitPolicy)
	h.Set("X-Frame-Options", "DENY")
	v.w.WriteHeader(status)
	fmt.Fprintf(v.w, `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>%s</title>
<link rel="icon" href="../app/icon.svg" type="image/svg+xml">
<link rel="stylesheet" href="../app/style.css">
</head>
<body class="visitor">
<main class="page narrow">`, terminal.HTML(title))
}

func (v *visit) endPage() {
	until := ""
	if !v.link.Until.IsZero() {
		until = `<p class="help">This link expires on ` + v.link.Until.UTC().Format("2 January 2006 at 15:04 UTC") + `.</p>`
	}
	fmt.Fprintf(v.w, "%s</main>\n</body>\n</html>\n", until)
}
