package metrics

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit"
)

// full sets every field to a value, so that all possible metrics are exposed.
func full(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(1)
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	case reflect.Float64:
		v.SetFloat(1)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		full(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		full(v.Index(0))
	case reflect.Map:
		value := reflect.New(v.Type().Elem()).Elem()
		full(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("x"), value)
	case reflect.Struct:
		if t, ok := v.Addr().Interface().(*time.Time); ok {
			*t = time.Now().Add(time.Hour)
			return
		}
		for _, field := range v.Fields() {
			full(field)
		}
	}
}

// known returns all metrics that a process can expose, with their labels.
func known(t *testing.T) map[string][]string {
	t.Helper()
	var s status.Status
	full(reflect.ValueOf(&s).Elem())
	s.Usage.Partial, s.Drives[0].Unknown, s.ReplicationOutdated, s.Import.Outdated = false, false, false, false
	m := New(func(context.Context) (status.Status, error) { return s, nil })
	m.WatchReplicatedBuckets(1)
	m.Request("GetObject", 200, 1, 1, time.Second)
	m.WatchBuckets(func(context.Context) ([]status.BucketUsage, bool, error) {
		return []status.BucketUsage{{Bucket: "b", Classes: s.Usage.Classes}}, true, nil
	}, time.Now)
	m.WatchEvents(func(context.Context) ([]status.EventLoad, []status.BucketLoad, error) {
		return []status.EventLoad{{Target: "t", Kind: "k"}}, []status.BucketLoad{{Bucket: "b", Target: "t"}}, nil
	}, time.Now)
	all := map[string][]string{}
	label := regexp.MustCompile(`([a-z_]+)="`)
	for _, f := range regexp.MustCompile(`(?m)^([a-z0-9_]+)(\{.*\})? `).FindAllStringSubmatch(scrape(t, m), -1) {
		for _, l := range label.FindAllStringSubmatch(f[2], -1) {
			all[f[1]] = append(all[f[1]], l[1])
		}
		all[f[1]] = append(all[f[1]], "")
	}
	if len(all) < 120 {
		t.Fatalf("only %d metrics are known", len(all))
	}
	return all
}

// TestMonitoring: every panel and every rule in packaging/monitoring uses existing metrics and labels.
func TestMonitoring(t *testing.T) {
	there := known(t)
	files, err := filepath.Glob(testkit.RepoPath("packaging", "monitoring", "*"))
	if err != nil || len(files) < 4 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	asked := regexp.MustCompile(`\b((?:cairn|process|go)_[a-z0-9_]+)(\{[^}]*\})?`)
	label := regexp.MustCompile(`([a-z]+)\s*(?:=~|!~|!=|=)`)
	grouped := regexp.MustCompile(`by \(([a-z, ]+)\) \((?:rate\()?((?:cairn|process|go)_[a-z0-9_]+)`)
	everywhere := []string{"job", "instance", ""} // added by Prometheus
	seen := 0
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(b), `\"`, `"`)
		check := func(name, what string) {
			if labels, ok := there[name]; !ok {
				t.Errorf("%s: there is no metric %s", filepath.Base(file), name)
			} else if !slices.Contains(everywhere, what) && !slices.Contains(labels, what) {
				t.Errorf("%s: %s has no label %q, but %q", filepath.Base(file), name, what, labels)
			}
		}
		for _, m := range asked.FindAllStringSubmatch(text, -1) {
			seen++
			check(m[1], "")
			for _, l := range label.FindAllStringSubmatch(m[2], -1) {
				check(m[1], l[1])
			}
		}
		for _, m := range grouped.FindAllStringSubmatch(text, -1) {
			for l := range strings.SplitSeq(m[1], ",") {
				check(m[2], strings.TrimSpace(l))
			}
		}
	}
	if seen < 50 {
		t.Errorf("only %d metrics were found: the pattern does not fit any more", seen)
	}
}
