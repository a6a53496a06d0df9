// Package traces sends one span for each request to an OpenTelemetry collector, so that a slow page
// can be traced into the store.
//
// It uses OTLP over HTTP with JSON, which every collector accepts on port 4318, and OpenTelemetry's
// own environment variables. The official library would add 5 MB to the binary and keep spans in
// memory for exporters that cairn does not use. Only this one message is needed. Nothing is sent
// unless a variable names an endpoint.
package traces

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"cairn/storage/base/worker"
)

const serviceName = "service.name"

// Config contains the settings from the environment variables. The zero value sends nothing.
type Config struct {
	URL        string // of the traces, as http://127.0.0.1:4318/v1/traces
	Headers    map[string]string
	Service    string            // default cairn
	Attributes map[string]string // of the resource, without its service.name
	Share      float64           // of the requests that come without a trace
	Parents    bool              // whether a trace that begins elsewhere decides
}

// FromEnv reads OpenTelemetry's variables. An error names one that cairn does not support.
func FromEnv(lookup func(string) (string, bool)) (c Config, err error) {
	get := func(names ...string) string {
		for _, n := range names {
			if v, ok := lookup(n); ok && strings.TrimSpace(v) != "" {
				return strings.TrimSpace(v)
			}
		}
		return ""
	}
	if strings.EqualFold(get("OTEL_SDK_DISABLED"), "true") || get("OTEL_TRACES_EXPORTER") == "none" {
		return c, nil
	}
	if c.URL = get("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"); c.URL == "" {
		if c.URL = get("OTEL_EXPORTER_OTLP_ENDPOINT"); c.URL == "" {
			return c, nil
		}
		c.URL = strings.TrimSuffix(c.URL, "/") + "/v1/traces"
	}
	if u, err := url.Parse(c.URL); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return Config{}, fmt.Errorf("traces: the endpoint %q is no URL: want one like http://127.0.0.1:4318", c.URL)
	}
	if p := get("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"); p == "grpc" {
		return Config{}, fmt.Errorf("traces: OTEL_EXPORTER_OTLP_PROTOCOL is grpc: only HTTP is spoken, which collectors take at port 4318; leave it out")
	}
	c.Headers, c.Attributes = pairs(get("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS")), pairs(get("OTEL_RESOURCE_ATTRIBUTES"))
	c.Service = cmp.Or(get("OTEL_SERVICE_NAME"), c.Attributes[serviceName], "cairn")
	delete(c.Attributes, serviceName) // each attribute must be unique
	c.Share, c.Parents = 1, true
	switch s := get("OTEL_TRACES_SAMPLER"); s {
	case "", "parentbased_always_on":
	case "always_on":
		c.Parents = false
	case "always_off":
		c.Share, c.Parents = 0, false
	case "parentbased_always_off":
		c.Share = 0
	case "traceidratio", "parentbased_traceidratio":
		c.Parents = s != "traceidratio"
		if arg := get("OTEL_TRACES_SAMPLER_ARG"); arg != "" {
			if c.Share, err = strconv.ParseFloat(arg, 64); err != nil || !(c.Share >= 0 && c.Share <= 1) {
				return Config{}, fmt.Errorf("traces: OTEL_TRACES_SAMPLER_ARG is %q: want a number from 0 to 1", arg)
			}
		}
	default:
		return Config{}, fmt.Errorf("traces: OTEL_TRACES_SAMPLER is %q, which is not known here", s)
	}
	return c, nil
}

// pairs reads a=b,c=d, with escapes as in URLs.
func pairs(text string) map[string]string {
	out := map[string]string{}
	for part := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(part, "=")
		if plain, err := url.PathUnescape(strings.TrimSpace(value)); ok && err == nil {
			out[strings.TrimSpace(name)] = plain
		}
	}
	return out
}

// Limits for queued spans.
const (
	waitingMax = 2048 // spans; others are dropped and counted
	batchMax   = 512
	sendEvery  = 5 * time.Second
	sendMax    = 10 * time.Second
)

// Tracer creates spans for requests and sends them.
type Tracer struct {
	cfg     Config
	log     *slog.Logger
	spans   chan *span
	dropped chan struct{} // full: spans were dropped after the last log message about that
	client  *http.Client
}

// New returns a Tracer, or nil if no endpoint is set. Nothing is sent before Run.
func New(cfg Config, log *slog.Logger) *Tracer {
	if cfg.URL == "" {
		return nil
	}
	return &Tracer{cfg: cfg, log: log, spans: make(chan *span, waitingMax), dropped: make(chan struct{}, 1), client: &http.Client{Timeout: sendMax}}
}

// parent parses the header traceparent. ok is false if it is missing or invalid.
func parent(h http.Header) (trace, id string, sampled, ok bool) {
	p := strings.Split(h.Get("Traceparent"), "-")
	if len(p) < 4 || len(p[0]) != 2 || p[0] == "ff" || len(p[1]) != 32 || len(p[2]) != 16 || len(p[3]) != 2 || strings.Trim(p[1], "0") == "" || strings.Trim(p[2], "0") == "" {
		return "", "", false, false
	}
	for _, part := range p[:4] {
		if _, err := hex.DecodeString(part); err != nil || strings.ToLower(part) != part {
			return "", "", false, false
		}
	}
	flags, _ := hex.DecodeString(p[3])
	return p[1], p[2], flags[0]&1 == 1, true
}

// Wrap creates a span for each request that is to be traced.
func (t *Tracer) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var id [24]byte
		rand.Read(id[:]) // never fails
		trace, from, sampled, ok := parent(r.Header)
		if !ok {
			trace = hex.EncodeToString(id[:16])
		}
		if !ok || !t.cfg.Parents {
			share := uint64(id[8])<<48 | uint64(id[9])<<40 | uint64(id[10])<<32 | uint64(id[11])<<24 | uint64(id[12])<<16 | uint64(id[13])<<8 | uint64(id[14])
			sampled = float64(share) < t.cfg.Share*math.Exp2(56)
		}
		if !sampled {
			next.ServeHTTP(w, r)
			return
		}
		s := &span{TraceID: trace, SpanID: hex.EncodeToString(id[16:]), ParentSpanID: from, Kind: kindServer, Start: nanos(time.Now())}
		seen := &watched{ResponseWriter: w}
		defer func() { t.end(s, seen, r) }()
		next.ServeHTTP(seen, r)
	})
}

func (t *Tracer) end(s *span, seen *watched, r *http.Request) {
	s.End = nanos(time.Now())
	path, _, _ := strings.Cut(r.RequestURI, "?")
	bucket, key, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	s.Name = r.Method + " /"
	if bucket != "" {
		s.Name += "{bucket}"
	}
	if key != "" {
		s.Name += "/{key}"
	}
	client, _, _ := net.SplitHostPort(r.RemoteAddr)
	s.Attributes = []attribute{text("http.request.method", r.Method), text("url.path", path[:min(len(path), pathMax)]), text("client.address", client),
		text("aws.request_id", requestID(seen.Header())), number("http.response.status_code", int64(seen.status)), number("http.response.body.size", seen.bytes)}
	if seen.status >= 500 {
		s.Status = &status{Code: statusError}
	}
	select {
	case t.spans <- s:
	default:
		select {
		case t.dropped <- struct{}{}:
		default:
		}
	}
}

const pathMax = 1100

// requestID finds the request ID in a response. S3 writes that header in lower case.
func requestID(h http.Header) string {
	for _, name := range [...]string{"x-amz-request-id", "X-Amz-Request-Id"} {
		if v := h[name]; len(v) > 0 {
			return v[0]
		}
	}
	return ""
}

// watched records the status and the size of a response.
type watched struct {
	http.ResponseWriter
	status int
	bytes  int64
}

// Unwrap is for http.ResponseController.
func (w *watched) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *watched) WriteHeader(code int) {
	if w.status == 0 || w.status < 200 {
		w.status = code
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *watched) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.status = http.StatusOK
	}
	n, err := w.ResponseWriter.Write(p)
	w.bytes += int64(n)
	return n, err
}

// Run sends the queued spans until ctx ends, and then once more.
func (t *Tracer) Run(ctx context.Context) {
	tick := time.NewTicker(sendEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			t.flush(last)
			return
		case <-tick.C:
			t.flush(ctx)
			worker.Report(ctx, nil)
		}
	}
}

func (t *Tracer) flush(ctx context.Context) {
	select {
	case <-t.dropped:
		t.log.Warn("too many traced requests, spans dropped: set OTEL_TRACES_SAMPLER=parentbased_traceidratio and OTEL_TRACES_SAMPLER_ARG to a small share")
	default:
	}
	for {
		var batch []*span
		for len(batch) < batchMax && len(t.spans) > 0 {
			batch = append(batch, <-t.spans)
		}
		if len(batch) == 0 {
			return
		}
		if err := t.send(ctx, batch); err != nil {
			worker.Fail(ctx, err)
			t.log.Warn("failed to send traces, spans dropped", "to", t.cfg.URL, "spans", len(batch), "err", err)
			return
		}
	}
}

func (t *Tracer) send(ctx context.Context, batch []*span) error {
	resource := []attribute{text(serviceName, t.cfg.Service)}
	for name, value := range t.cfg.Attributes {
		resource = append(resource, text(name, value))
	}
	body, err := json.Marshal(message(resource, batch))
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, t.cfg.URL, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	for name, value := range t.cfg.Headers {
		r.Header.Set(name, value)
	}
	resp, err := t.client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the collector responds with %s", resp.Status)
	}
	return nil
}
