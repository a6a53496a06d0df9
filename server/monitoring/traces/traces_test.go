package traces

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func env(vars map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) { v, ok := vars[name]; return v, ok }
}

func TestFromEnv(t *testing.T) {
	for what, c := range map[string]struct {
		vars  map[string]string
		url   string
		share float64
		bad   string
	}{
		"nothing":  {nil, "", 0, ""},
		"endpoint": {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:4318/"}, "http://127.0.0.1:4318/v1/traces", 1, ""},
		"traces":   {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://no", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://127.0.0.1:1/x"}, "http://127.0.0.1:1/x", 1, ""},
		"off":      {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:4318", "OTEL_SDK_DISABLED": "true"}, "", 0, ""},
		"a share":  {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://h", "OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.25"}, "http://h/v1/traces", .25, ""},
		"no share": {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://h", "OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "2"}, "", 0, "0 to 1"},
		"no URL":   {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "127.0.0.1:4318"}, "", 0, "no URL"},
		"gRPC":     {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://h:4317", "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}, "", 0, "4318"},
		"unknown":  {map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://h", "OTEL_TRACES_SAMPLER": "jaeger_remote"}, "", 0, "jaeger_remote"},
	} {
		got, err := FromEnv(env(c.vars))
		if c.bad != "" {
			if err == nil || !strings.Contains(err.Error(), c.bad) {
				t.Errorf("%s: %v", what, err)
			}
			continue
		}
		if err != nil || got.URL != c.url || got.Share != c.share {
			t.Errorf("%s: %+v, %v", what, got, err)
		}
	}
}

// TestSpans: a request becomes a span of the trace in its header, and is not sent if the parent is not sampled.
func TestSpans(t *testing.T) {
	var got []span
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m struct {
			ResourceSpans []struct {
				ScopeSpans []struct{ Spans []span }
			}
		}
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = json.Unmarshal(body, &m)
		}
		if err != nil || r.Header.Get("Api-Key") != "a b" || !strings.Contains(string(body), `"service.name","value":{"stringValue":"cairn"}`) {
			t.Errorf("%s: %v", body, err)
		}
		got = append(got, m.ResourceSpans[0].ScopeSpans[0].Spans...)
	}))
	defer collector.Close()
	cfg, err := FromEnv(env(map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": collector.URL, "OTEL_EXPORTER_OTLP_HEADERS": "api-key=a%20b"}))
	if err != nil {
		t.Fatal(err)
	}
	tracer := New(cfg, slog.New(slog.DiscardHandler))
	h := tracer.Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header()["x-amz-request-id"] = []string{"5C8A0D1B2E3F4A5B"} // in S3's spelling
		w.WriteHeader(503)
		io.WriteString(w, "busy")
	}))
	const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
	for _, from := range []string{"00-" + trace + "-00f067aa0ba902b7-01", "00-" + trace + "-00f067aa0ba902b7-00", "", "00-nonsense"} {
		r := httptest.NewRequest("GET", "/photos/a/b?versionId=secret", nil)
		r.Header.Set("Traceparent", from)
		h.ServeHTTP(httptest.NewRecorder(), r)
	}
	tracer.flush(t.Context())
	if len(got) != 3 {
		t.Fatalf("%d spans", len(got))
	}
	s := got[0]
	if s.TraceID != trace || s.ParentSpanID != "00f067aa0ba902b7" || s.Name != "GET /{bucket}/{key}" || s.Status == nil || s.End < s.Start {
		t.Errorf("%+v", s)
	}
	if text, err := json.Marshal(s.Attributes); err != nil || !strings.Contains(string(text), `"intValue":"503"`) || !strings.Contains(string(text), `{"key":"aws.request_id","value":{"stringValue":"5C8A0D1B2E3F4A5B"}}`) || strings.Contains(string(text), "secret") {
		t.Errorf("%s, %v", text, err)
	}
	if len(got[1].TraceID) != 32 || got[1].ParentSpanID != "" || got[1].TraceID == got[2].TraceID {
		t.Errorf("%+v", got[1])
	}
	for range waitingMax + 10 { // nothing sends them, and memory use does not grow
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
	}
	if len(tracer.spans) != waitingMax || len(tracer.dropped) != 1 {
		t.Errorf("%d wait", len(tracer.spans))
	}
}

// TestServiceName: the resource has exactly one name, whichever variable contains it.
func TestServiceName(t *testing.T) {
	for _, c := range []struct{ name, attributes, want string }{
		{"", "", "cairn"}, {"", "service.name=x,zone=a", "x"}, {"y", "service.name=x,zone=a", "y"}, {"y", "", "y"},
	} {
		var body string
		collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			b, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}
			body = string(b)
		}))
		cfg, err := FromEnv(env(map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": collector.URL, "OTEL_SERVICE_NAME": c.name, "OTEL_RESOURCE_ATTRIBUTES": c.attributes}))
		if err != nil {
			t.Fatal(err)
		}
		err = New(cfg, slog.New(slog.DiscardHandler)).send(t.Context(), []*span{{}})
		collector.Close()
		if err != nil || strings.Count(body, "service.name") != 1 || !strings.Contains(body, `"service.name","value":{"stringValue":"`+c.want+`"}`) || strings.Contains(body, "zone") != (strings.Contains(c.attributes, "zone")) {
			t.Errorf("%+v: %s, %v", c, body, err)
		}
	}
}
