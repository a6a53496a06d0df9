package site

import (
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/proto/sitepb"
	"cairn/storage/topology"
)

// Each way in which a site can be unusable is reported with its cause.
func TestUnusableSiteIsReportedWithItsCause(t *testing.T) {
	hello := func(store string, ahead time.Duration, format uint32) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			body, _ := (&sitepb.Hello{Store: store, ClockMs: time.Now().Add(ahead).UnixMilli(), Format: format}).MarshalVT()
			w.Header().Set("Server", "cairn")
			w.Header().Set("Content-Type", sitepb.ContentType)
			_, _ = w.Write(body)
		}
	}
	respond := func(server string, status int, code string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Server", server)
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Region>eu-1</Region></Error>", code)
		}
	}
	const oldest = uint32(topology.FormatOldest)
	good := hello("other", 0, oldest)
	inRegion := func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Authorization"), "/eu-1/") {
			good(w, r)
		} else {
			respond("cairn", 400, "AuthorizationHeaderMalformed")(w, r)
		}
	}
	plain := func(s *Site) { s.Kind = S3 }
	withoutParameters := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery != "" {
			respond("cloudflare", 501, "NotImplemented")(w, r)
			return
		}
		_, _ = io.WriteString(w, strings.Repeat("<Bucket><Name>one-of-many</Name></Bucket>", 10_000))
	}
	for name, c := range map[string]struct {
		serve         http.HandlerFunc
		change        func(*Site)
		noTLS, closed bool
		noBucket      bool
		want, region  string
	}{
		"good":                 {serve: good},
		"no parameters":        {serve: withoutParameters, change: plain, noBucket: true},
		"other region":         {serve: inRegion, region: "eu-1"},
		"nine minutes":         {serve: hello("other", 9*time.Minute, oldest)},
		"ahead":                {serve: hello("other", 11*time.Minute, oldest), want: "clocks of the two sites differ by 1"},
		"behind":               {serve: hello("other", -11*time.Minute, oldest), want: "clocks of the two sites differ by 1"},
		"hours apart":          {serve: respond("cairn", 403, "RequestTimeTooSkewed"), want: "clocks of the two sites differ"},
		"this store":           {serve: hello("own", 0, oldest), want: "this same store"},
		"not final":            {serve: hello("other", 0, oldest-1), want: "upgrade is not final"},
		"older release":        {serve: respond("cairn", 200, ""), want: "older than cairn 0.7.0"},
		"older release, user":  {serve: respond("cairn", 403, "AccessDenied"), want: "older than cairn 0.7.0"},
		"other store":          {serve: respond("Other", 200, ""), want: "--kind s3"},
		"other store, user":    {serve: respond("Other", 403, "AccessDenied"), want: "--kind s3"},
		"web server":           {serve: http.NotFound, want: "not the S3 address"},
		"access key":           {serve: respond("cairn", 403, "InvalidAccessKeyId"), want: "access key is unknown"},
		"secret key":           {serve: respond("cairn", 403, "SignatureDoesNotMatch"), want: "check the secret key"},
		"not ready":            {serve: respond("cairn", 503, "ServiceUnavailable"), want: "unavailable"},
		"down":                 {serve: good, closed: true, want: "unreachable"},
		"unknown authority":    {serve: good, change: func(s *Site) { s.CA = "" }, want: "--ca"},
		"other host":           {serve: good, change: func(s *Site) { s.Endpoint = "https://east.test" }, want: "another host name"},
		"no TLS there":         {serve: good, noTLS: true, want: "does not use TLS"},
		"only TLS there":       {serve: good, change: func(s *Site) { s.Endpoint, s.Plaintext = "http://example.com", true }, want: "use https://"},
		"plain":                {serve: respond("Other", 200, ""), change: plain},
		"other endpoint":       {serve: respond("AmazonS3", 301, "PermanentRedirect"), change: plain, want: "use https://s3.eu-1.amazonaws.com"},
		"dot in the host":      {serve: good, change: func(s *Site) { s.Kind, s.VirtualHost, s.Endpoint = S3, true, "https://a.example.com" }, want: "without --virtual-host"},
		"plain without bucket": {serve: respond("Other", 404, "NoSuchBucket"), change: plain, want: "bucket does not exist"},
		"plain, this store":    {serve: hello("own", 0, 5), change: plain, want: "this same store"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewUnstartedServer(c.serve)
			server.Config.ErrorLog = log.New(io.Discard, "", 0)
			defer server.Close()
			s := Site{Name: "east", Kind: Cairn, Endpoint: "https://example.com", Region: DefaultRegion, AccessKey: "KEY", SecretKey: "hunter2"}
			if c.noTLS {
				server.Start()
			} else {
				server.StartTLS()
				s.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
			}
			if c.change != nil {
				c.change(&s)
			}
			r := New(Config{Now: time.Now, Dial: func(ctx context.Context, _ string) (net.Conn, error) {
				if c.closed {
					return nil, &net.OpError{Op: "dial", Net: "tcp", Err: net.ErrClosed}
				}
				return (&net.Dialer{}).DialContext(ctx, "tcp", server.Listener.Addr().String())
			}})
			bucket := "photos"
			if c.noBucket {
				bucket = ""
			}
			trial, err := r.Test(t.Context(), s, "own", bucket)
			switch {
			case c.want == "" && (err != nil || trial.Region != cmp.Or(c.region, DefaultRegion)):
				t.Errorf("got %+v (%v), want a usable site in its region", trial, err)
			case c.want != "" && (err == nil || !strings.Contains(Explain(err), c.want) || strings.Contains(Explain(err), s.SecretKey)):
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}
