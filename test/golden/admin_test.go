//go:build integration

package golden

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"cairn/test/testkit/wait"
)

// TestReleasedServerBehaviorRemains takes real servers through the scenario.
func TestReleasedServerBehaviorRemains(t *testing.T) {
	t.Parallel()
	o := &observer{
		t: t, declared: declaredBodies(), values: map[string]string{},
		routes: facts{}, admin: facts{}, json: declaredBodies(), output: facts{}, metrics: possibleMetrics(t),
	}
	o.scenario()
	check(t, "routes.txt", o.routes)
	check(t, "admin.txt", o.admin)
	check(t, "json.txt", o.json)
	check(t, "output.txt", o.output)
	check(t, "metrics.txt", o.metrics)
	check(t, "webhooks.txt", o.webhooks)
}

func TestEveryReleasedRouteHasARecordedSuccess(t *testing.T) {
	if os.Getenv(recordVariable) != "" {
		t.Skip("the record is being written")
	}
	dir := lastRelease(t)
	succeeded := map[string]bool{}
	for request, properties := range readFacts(t, filepath.Join(dir, "admin.txt")) {
		if slices.Contains(properties, "200") {
			succeeded[routeOf(request)] = true
		}
	}
	for _, route := range readFacts(t, filepath.Join(dir, "routes.txt")).subjects() {
		if !succeeded[route] {
			t.Errorf("%s registers %s: want a request with status 200 in admin.txt, from scenario_test.go", dir, route)
		}
	}
}

// observer collects what servers and commands do.
type observer struct {
	t        *testing.T
	declared facts             // from the Go types only
	values   map[string]string // for $NAME in steps: they differ from run to run, so the record has the names

	routes, admin, json, output, metrics, webhooks facts
}

// step is a request to the admin API, or a command.
type step struct {
	// do is a request, with braces around variable parts of the path: "GET /v1/users/{ann}?key=$KEY". Or it is a command
	// line that begins with "cairn". A remark in parentheses at the end tells equal steps apart.
	do   string
	body string
	as   keys // the zero value means root

	// until is a regular expression. The step is repeated until it matches the status, a space and the response.
	until string
	// varies says that the optional fields of the response depend on timing. Only those in sends are recorded as seen.
	varies bool
	sends  []string // paths of fields: the step is repeated until the response has them all

	endless bool // the response is a stream without an end, so only its headers are read

	// like is the subject in json.txt of the value that a command prints. With a trailing "...", it prints a list of them.
	like string
}

func withoutRemark(do string) string {
	do, _, _ = strings.Cut(do, " (")
	return do
}

// routeOf returns the method and path of a request or a pattern, with * for variable parts.
func routeOf(request string) string {
	request, _, _ = strings.Cut(withoutRemark(request), "?")
	return regexp.MustCompile(`\{[^}]*\}`).ReplaceAllString(request, "*")
}

func (o *observer) expand(text string) string {
	return os.Expand(text, func(name string) string {
		value, ok := o.values[name]
		if !ok {
			o.t.Fatalf("want a value for $%s in %s", name, text)
		}
		return value
	})
}

// run does the steps in order, and returns the response or output of the last one.
func (o *observer) run(s *store, steps ...step) (text string) {
	o.t.Helper()
	for _, st := range steps {
		if o.admin[st.do] != nil || o.output[st.do] != nil {
			o.t.Fatalf("the scenario has %q twice: add a remark in parentheses", st.do)
		}
		if strings.HasPrefix(st.do, "cairn ") {
			text = o.command(s, st)
		} else {
			text = o.request(s, st)
		}
	}
	return text
}

func (o *observer) request(s *store, st step) string {
	o.t.Helper()
	if st.as == (keys{}) {
		st.as = rootKeys()
	}
	line := o.expand(strings.NewReplacer("{", "", "}", "").Replace(withoutRemark(st.do)))
	document := routeOf(st.do) + " ."
	var resp response
	if !wait.Met(patience, func() bool {
		if st.endless {
			resp = s.openStream(st.as, line)
			return true
		}
		resp = s.sendAdmin(st.as, line, o.expand(st.body))
		return regexp.MustCompile(st.until).MatchString(fmt.Sprint(resp.StatusCode, " ", resp.text)) &&
			o.contains(document, resp.text, st.sends)
	}) {
		o.t.Errorf("%s: want a response with %q and the fields %v, got %s %s", st.do, st.until, st.sends, resp.Status, resp.text)
	}
	o.t.Logf("%s: %d %.200q", st.do, resp.StatusCode, resp.text)
	o.admin.add(st.do, strconv.Itoa(resp.StatusCode))
	kind, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	if kind != "" {
		o.admin.add(st.do, kind)
	}
	for _, name := range facts(resp.Trailer).subjects() {
		if resp.Trailer.Get(name) != "" {
			o.admin.add(st.do, "trailer="+name)
		}
	}
	if cache := resp.Header.Get("Cache-Control"); cache != "" {
		o.admin.add(st.do, "cache="+cache)
	}
	if kind == "text/csv" {
		header, _, _ := strings.Cut(resp.text, "\n")
		o.admin.add(st.do, "columns="+strings.TrimSpace(header))
	}
	if strings.HasSuffix(kind, "json") {
		o.admin.add(st.do, o.checkJSON(st, document, resp.text)...)
	}
	return resp.text
}

// contains reports whether a response has fields.
func (o *observer) contains(document, text string, fields []string) bool {
	if len(fields) == 0 {
		return true
	}
	all, _ := documents(text) // an error response has no fields
	sent := map[string]bool{}
	for _, v := range all {
		o.declared.walk(document, v, func(path string, _ any) { sent[path] = true })
	}
	return !slices.ContainsFunc(fields, func(field string) bool { return !sent[member(document, field)] })
}

// checkJSON compares JSON with its declaration and marks its fields as seen. It returns its top-level type and fields.
func (o *observer) checkJSON(st step, document, text string) []string {
	o.t.Helper()
	all, err := documents(text)
	if err != nil {
		o.t.Errorf("%s: want valid JSON, got %v", st.do, err)
	}
	document, isList := strings.CutSuffix(document, "...")
	top := facts{}
	for _, v := range all {
		if v != nil {
			top.add(kindOf(v))
		}
		values := []any{v}
		if isList {
			values, _ = v.([]any)
		}
		for _, v := range values {
			for _, problem := range o.declared.mismatches(document, v) {
				o.t.Errorf("%s: want JSON of the declared type: %s", st.do, problem)
			}
			o.declared.walk(document, v, func(path string, v any) {
				field := strings.TrimPrefix(strings.TrimPrefix(path, document), ".")
				// Most routes send progress only if the work is slow.
				if (st.varies || strings.HasPrefix(field, "progress")) && !slices.Contains(st.sends, field) {
					return
				}
				if o.declared[path] == nil {
					o.json.add(path, kindOf(v))
				}
				o.json.add(path, "seen")
				if field != "" && !strings.ContainsAny(field, ".[{") {
					top.add("." + field)
				}
			})
		}
	}
	return top.subjects()
}

// command runs a command against a store. $CONFIG is its configuration file.
func (o *observer) command(s *store, st step) string {
	o.t.Helper()
	o.values["CONFIG"] = s.configFile()
	args := strings.Fields(withoutRemark(st.do))[1:]
	for i := range args {
		args[i] = o.expand(args[i])
	}
	code, out, why := cairn(o.t.Context(), args...)
	o.t.Logf("%s: %d %.200q %.300q", st.do, code, out, why)
	o.output.add(st.do, fmt.Sprint("exit=", code))
	switch {
	case st.like != "":
		if o.declared[strings.TrimSuffix(st.like, "...")] == nil {
			o.t.Fatalf("%s: want a type in bodies_test.go for %q", st.do, st.like)
		}
		o.output.add(st.do, "json="+st.like)
		o.output.add(st.do, o.checkJSON(st, st.like, out)...)
	case slices.Contains(args, "--json"):
		name, _, _ := strings.Cut(st.do, " -")
		o.output.add(st.do, o.checkJSON(st, name+" .", out)...)
	}
	return out
}

// findRoutes records the routes that a server has registered. No API lists them. So it takes every path in the source
// code and in the scenario, and tries all methods without credentials, which changes nothing.
func (o *observer) findRoutes(s *store, powerless keys) {
	o.t.Helper()
	paths := map[string]bool{}
	literal := regexp.MustCompile(`"(?:[A-Z]+ )?(/(?:v\d+/|health/|metrics|debug/)[^"?%\s]*)["?]`)
	for _, text := range sources(o.t, "server") {
		for _, m := range literal.FindAllStringSubmatch(text, -1) {
			paths[routeOf(m[1])] = true
		}
	}
	for request := range o.admin {
		_, path, _ := strings.Cut(routeOf(request), " ")
		paths[path] = true
	}
	action := regexp.MustCompile(`\bcairn:[A-Z]\w+`)
	for path := range paths {
		for _, method := range []string{"GET", "PUT", "POST", "DELETE", "PATCH"} {
			route := method + " " + path
			line := strings.ReplaceAll(route, "*", "name")
			resp := s.sendAdmin(keys{}, line, "")
			if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusMethodNotAllowed {
				continue
			}
			o.routes.add(route, fmt.Sprint("anonymous=", resp.StatusCode))
			if resp.StatusCode != http.StatusUnauthorized {
				continue
			}
			scheme, _, _ := strings.Cut(resp.Header.Get("WWW-Authenticate"), " ")
			resp = s.sendAdmin(powerless, line, "")
			o.routes.add(route, "scheme="+scheme, fmt.Sprint("unprivileged=", resp.StatusCode), "needs="+action.FindString(resp.text))
			if s.sendAdmin(otherKeys(), line+"?bucket=of-other", "").StatusCode == http.StatusForbidden {
				o.routes.add(route, "bucket-owner=denied")
			} else {
				o.routes.add(route, "bucket-owner=allowed")
			}
		}
	}
}
