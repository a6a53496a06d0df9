package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
)

// Share is the body of POST api/share.
type Share struct {
	Endpoint string `json:"endpoint"` // of S3, as the recipient reaches it; default: About.S3
	Bucket   string `json:"bucket"`
	Key      string `json:"key"`
	Version  string `json:"version,omitempty"`
	Seconds  int64  `json:"seconds"`
	Method   string `json:"method,omitempty"` // PUT for a link to upload; default GET
}

// Shared is the response.
type Shared struct {
	URL   string    `json:"url"`
	Until time.Time `json:"until"` // at the latest when the session ends, like everything that a session signs
}

func (c *console) share(w http.ResponseWriter, r *http.Request, p *Person) {
	w, event := c.withAudit(w, r, "PresignURL", p)
	var in Share
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		refuse(w, http.StatusBadRequest, "the request is not JSON")
		return
	}
	at, err := url.Parse(cmp.Or(strings.TrimSpace(in.Endpoint), c.about(r, p).S3))
	if err != nil || at.Scheme != "http" && at.Scheme != "https" || at.Host == "" || at.User != nil || strings.Trim(at.Path, "/") != "" || at.RawQuery != "" {
		refuse(w, http.StatusBadRequest, "specify the address of S3 as http://HOST:PORT or https://HOST")
		return
	}
	now := c.cfg.Now()
	left := p.Until.Sub(now)
	valid := min(time.Duration(in.Seconds)*time.Second, left, sigv4.ExpiresMax)
	if in.Bucket == "" || in.Key == "" || in.Seconds < 1 || in.Seconds > int64(sigv4.ExpiresMax/time.Second) || valid < time.Second {
		refuse(w, http.StatusBadRequest, fmt.Sprintf("a link is valid for 1 second to %s", sigv4.ExpiresMax))
		return
	}
	ask := &sigv4.Request{Method: http.MethodGet, Path: "/" + sigv4.EscapePath(in.Bucket) + "/" + sigv4.EscapePath(in.Key), Host: at.Host, Header: http.Header{}}
	if in.Method == http.MethodPut {
		ask.Method = http.MethodPut
	}
	if in.Version != "" {
		ask.Query = "versionId=" + sigv4.EscapeQuery(in.Version)
	}
	event.Bucket, event.Key, event.Params = in.Bucket, in.Key, [][2]string{{"method", ask.Method}}
	query := c.signer.Presign(ask, p.Keys, c.cfg.Region, now, valid)
	answer(w, http.StatusOK, Shared{URL: at.Scheme + "://" + at.Host + ask.Path + "?" + query, Until: now.Add(valid).UTC()})
}
