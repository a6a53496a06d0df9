package traces

import (
	"strconv"
	"time"
)

// The required part of OTLP's JSON format, in which 64-bit numbers are strings.
type span struct {
	TraceID      string      `json:"traceId"`
	SpanID       string      `json:"spanId"`
	ParentSpanID string      `json:"parentSpanId,omitempty"`
	Name         string      `json:"name"`
	Kind         int         `json:"kind"`
	Start        string      `json:"startTimeUnixNano"`
	End          string      `json:"endTimeUnixNano"`
	Attributes   []attribute `json:"attributes"`
	Status       *status     `json:"status,omitempty"`
}

const (
	kindServer  = 2
	statusError = 2
)

type status struct {
	Code int `json:"code"`
}

type attribute struct {
	Key   string `json:"key"`
	Value value  `json:"value"`
}

type value struct {
	Text   *string `json:"stringValue,omitempty"`
	Number *string `json:"intValue,omitempty"`
}

func text(key, v string) attribute { return attribute{key, value{Text: &v}} }

func number(key string, n int64) attribute {
	v := strconv.FormatInt(n, 10)
	return attribute{key, value{Number: &v}}
}

func nanos(t time.Time) string { return strconv.FormatInt(t.UnixNano(), 10) }

type object = map[string]any

func message(resource []attribute, batch []*span) any {
	return object{"resourceSpans": []any{object{"resource": object{"attributes": resource}, "scopeSpans": []any{object{"scope": object{"name": "cairn"}, "spans": batch}}}}}
}
