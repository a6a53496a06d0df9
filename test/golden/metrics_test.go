//go:build integration

package golden

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/monitoring/metrics"
	"cairn/server/status"
	"cairn/test/testkit/wait"
)

// filler is the value of every string in a filled status. Label values other than this and 1 come from the code.
const filler = "x"

// fill sets every boolean to truth, and every other field to a value that is not zero.
func fill(v reflect.Value, truth bool) {
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1, 0)))
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.CanFloat():
		v.SetFloat(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(truth)
	case v.Kind() == reflect.String:
		v.SetString(filler)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), truth)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), truth)
	case v.Kind() == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key, truth)
		fill(value, truth)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, truth)
		}
	}
}

func filled[T any](truth bool) (v T) {
	fill(reflect.ValueOf(&v).Elem(), truth)
	return v
}

// possibleMetrics returns the metrics for a status in which everything happens, including those that a small store
// never exports.
func possibleMetrics(t *testing.T) facts {
	t.Helper()
	// Some booleans hide metrics, and others enable them.
	return parseMetrics(scrapeFilled(t, false)+scrapeFilled(t, true), true)
}

func scrapeFilled(t *testing.T, truth bool) string {
	t.Helper()
	m := metrics.New(func(context.Context) (status.Status, error) { return filled[status.Status](truth), nil })
	m.Request(filler, 1, 1, 1, time.Second)
	m.WatchReplicatedBuckets(1)
	m.WatchBuckets(func(context.Context) ([]status.BucketUsage, bool, error) {
		return filled[[]status.BucketUsage](truth), true, nil
	}, time.Now)
	m.WatchEvents(func(context.Context) ([]status.EventLoad, []status.BucketLoad, error) {
		return filled[[]status.EventLoad](truth), filled[[]status.BucketLoad](truth), nil
	}, time.Now)
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	m.BucketHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics/buckets", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("metrics of a filled status: got %d, want 200: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

// parseMetrics returns the type and labels of each metric in Prometheus's text format, and optionally their values.
func parseMetrics(text string, labelValues bool) facts {
	f, name := facts{}, ""
	label := regexp.MustCompile(`(\w+)="((?:[^"\\]|\\.)*)"`)
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) == 4 && words[1] == "TYPE" {
			name = words[2]
			f.add(name, words[3])
		}
		if strings.HasPrefix(line, "#") {
			continue
		}
		for _, l := range label.FindAllStringSubmatch(line, -1) {
			f.add(name, "label="+l[1])
			fixed := l[1] == "le" || !slices.Contains([]string{filler, "1", ""}, l[2])
			if labelValues && fixed && strings.HasPrefix(name, "cairn_") {
				f.add(name + "{" + l[0] + "}")
			}
		}
	}
	// Not every kernel has these numbers.
	delete(f, "process_network_receive_bytes_total")
	delete(f, "process_network_transmit_bytes_total")
	return f
}

// scrape reads the metrics of a server. Some appear only after background work, so it waits for the recorded ones.
func (o *observer) scrape(s *store) {
	markServed(o.metrics, o.run(s, step{do: "GET /metrics"}))
	markServed(o.metrics, o.run(s, step{do: "GET /metrics/buckets"}))
	if os.Getenv(recordVariable) != "" {
		return
	}
	want := readFacts(o.t, filepath.Join(lastRelease(o.t), "metrics.txt"))
	pending := func(name string) bool {
		_, possible := o.metrics[name] // waiting cannot bring back a metric that was removed
		return possible && want.has(name, "served") && !o.metrics.has(name, "served")
	}
	wait.Met(patience, func() bool {
		markServed(o.metrics, s.sendAdmin(keys{}, "GET /metrics", "").text)
		markServed(o.metrics, s.sendAdmin(rootKeys(), "GET /metrics/buckets", "").text)
		return !slices.ContainsFunc(want.subjects(), pending)
	})
}

// markServed marks the metrics that a real server exports, which proves that it has registered their collectors.
func markServed(f facts, scraped string) {
	// These exist only while something is in progress, or after a measurement in the background.
	transient := regexp.MustCompile(`^cairn_(drive_probe_seconds|garbage_oldest_seconds)$`)
	for name, properties := range parseMetrics(scraped, false) {
		if !transient.MatchString(name) {
			f.add(name, append(properties, "served")...)
		}
	}
}
