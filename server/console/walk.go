package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"html"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/sigv4"
	"cairn/storage/retry"
)

// entry is an object, version, delete marker or folder of a listing.
type entry struct {
	Key      string
	Version  string
	Size     int64
	Modified time.Time
	Class    string
	Latest   bool
	Marker   bool
	Folder   bool
}

// listed is a page of a listing. next requests the page after it, and is empty at the end.
type listed struct {
	entries []entry
	next    string
}

// parseListing reads the listings of S3. They have up to 1000 entries, and a search reads thousands of them, for which
// encoding/xml is too slow. It uses only elements with known names.
func parseListing(doc []byte) (l listed, err error) {
	var e *entry
	token, key, version := "", "", ""
	for len(doc) > 0 {
		open := bytes.IndexByte(doc, '<')
		if open < 0 {
			break
		}
		end := bytes.IndexByte(doc[open:], '>')
		if end < 0 {
			return l, errors.New("the listing ends early")
		}
		tag := doc[open+1 : open+end] // compared without a copy, because most are ignored
		doc = doc[open+end+1:]
		text := doc[:max(0, bytes.IndexByte(doc, '<'))]
		switch string(tag) {
		case "Contents", "Version", "DeleteMarker", "CommonPrefixes":
			l.entries = append(l.entries, entry{Marker: string(tag) == "DeleteMarker", Folder: string(tag) == "CommonPrefixes", Latest: string(tag) == "Contents"})
			e = &l.entries[len(l.entries)-1]
		case "/Contents", "/Version", "/DeleteMarker", "/CommonPrefixes":
			e = nil
		case "NextContinuationToken":
			token = plain(text)
		case "NextKeyMarker":
			key = plain(text)
		case "NextVersionIdMarker":
			version = plain(text)
		default:
			if e != nil && err == nil {
				err = e.set(tag, text)
			}
		}
	}
	if token != "" {
		l.next = "&continuation-token=" + sigv4.EscapeQuery(token)
	}
	if key != "" && err == nil {
		if key, err = url.QueryUnescape(key); err == nil {
			l.next = "&key-marker=" + sigv4.EscapeQuery(key)
		}
	}
	if key != "" && version != "" {
		l.next += "&version-id-marker=" + sigv4.EscapeQuery(version)
	}
	return l, err
}

// plain returns the text of an element.
func plain(text []byte) string {
	if bytes.IndexByte(text, '&') < 0 {
		return string(text)
	}
	return html.UnescapeString(string(text))
}

func (e *entry) set(tag, text []byte) (err error) {
	switch string(tag) {
	case "Key", "Prefix":
		if e.Key = plain(text); strings.ContainsAny(e.Key, "%+") {
			e.Key, err = url.QueryUnescape(e.Key)
		}
	case "VersionId":
		e.Version = plain(text)
	case "Size":
		e.Size, err = strconv.ParseInt(string(text), 10, 64)
	case "LastModified":
		e.Modified, err = time.Parse(time.RFC3339, string(text))
	case "StorageClass":
		if e.Class = standard; string(text) != standard {
			e.Class = plain(text)
		}
	case "IsLatest":
		e.Latest = string(text) == "true"
	}
	return err
}

// standard is the storage class of most objects. The string is not copied for each of them.
const standard = "STANDARD"

// Queries of listings, see page and walk.
const (
	currentOnly = "list-type=2"
	allVersions = "versions"
)

// page requests one page of a listing, with the credentials of a user. next is empty for the first page. To save
// memory, k can be used again for the next page.
func (c *console) page(ctx context.Context, r *http.Request, p *Person, k *kept, bucket, query, next string) (listed, error) {
	k.status = 0
	k.body.Reset()
	c.get(ctx, r, p, k, bucket, "", query+"&encoding-type=url"+next)
	if k.status != http.StatusOK {
		return listed{}, refusal(k)
	}
	return parseListing(k.body.Bytes())
}

// A walk survives an election, and a store that is busy.
const (
	walkTries = 6
	walkPause = 300 * time.Millisecond
)

func (c *console) patientPage(ctx context.Context, r *http.Request, p *Person, k *kept, bucket, query, next string) (l listed, err error) {
	backoff := retry.Backoff{Min: walkPause, Max: time.Minute}
	for range walkTries {
		l, err = c.page(ctx, r, p, k, bucket, query, next)
		if e := (*refusedByS3)(nil); !errors.As(err, &e) || e.status < http.StatusInternalServerError {
			break
		}
		if !backoff.Wait(ctx) {
			return l, context.Cause(ctx)
		}
	}
	return l, err
}

// walk calls fn with all entries below a prefix, in the order of their keys and one page at a time. Meanwhile, it reads
// the next page.
func (c *console) walk(r *http.Request, p *Person, bucket, prefix, kind string, fn func([]entry) error) error {
	type answer struct {
		listed
		err error
	}
	ctx, cancel := context.WithCancel(r.Context())
	pages := make(chan answer, 1)
	ended := make(chan struct{})
	var panicked any
	defer func() {
		cancel()
		<-ended
		if panicked != nil { // S3 aborts a response with a panic, which net/http recovers only in the request's goroutine
			panic(panicked)
		}
	}()
	go func() {
		defer close(ended)
		defer close(pages)
		defer func() { panicked = recover() }()
		var k kept
		for next := ""; ; {
			l, err := c.patientPage(ctx, r, p, &k, bucket, kind+"&prefix="+sigv4.EscapeQuery(prefix), next)
			select {
			case pages <- answer{l, err}:
			case <-ctx.Done():
				return
			}
			if next = l.next; err != nil || next == "" {
				return
			}
		}
	}()
	for a := range pages {
		if a.err != nil {
			return a.err
		}
		if err := fn(a.entries); err != nil {
			return err
		}
	}
	return context.Cause(r.Context())
}

// lineTimeout is how long a client may take to read a line.
const lineTimeout = 30 * time.Second

// stream sends lines of JSON during a walk. It ends when the client disconnects.
type stream struct {
	w    http.ResponseWriter
	last time.Time // when a line was sent
}

func (s *stream) send(line any) error {
	ctl := http.NewResponseController(s.w)
	_ = ctl.SetWriteDeadline(time.Now().Add(lineTimeout)) // not every connection supports it
	if err := json.NewEncoder(s.w).Encode(line); err != nil {
		return err
	}
	s.last = time.Now()
	_ = ctl.Flush()
	return nil
}

// due reports whether the client has received nothing for a moment.
func (s *stream) due() bool { return time.Since(s.last) > 250*time.Millisecond }

// lastLine is the last line of a stream: without it, the response is incomplete.
type lastLine struct {
	End     bool   `json:"end,omitempty"`
	Error   string `json:"error,omitempty"`
	Expired bool   `json:"expired,omitempty"` // the session has ended
}

// walking responds with a stream. work sends its lines. The route needs the pool of walks, see Routes.
func (c *console) walking(w http.ResponseWriter, work func(*stream) error) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	s := &stream{w: w, last: time.Now()}
	err := work(s)
	end := lastLine{End: err == nil}
	if err != nil {
		end.Error = err.Error()
		if e := (*refusedByS3)(nil); errors.As(err, &e) {
			end.Error, end.Expired = cmp.Or(e.Message, e.Code), !e.ofThis() && e.status < http.StatusInternalServerError
		}
	}
	_ = s.send(end) // the client may be gone
}
