//go:build integration

package integration

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"

	"cairn/s3api/wire/routing"
	"cairn/server"
	"cairn/test/testkit"
)

func size(n int64) string {
	for i, unit := range []string{"GiB", "MiB", "KiB"} {
		if shift := 30 - 10*i; n%(1<<shift) == 0 {
			return fmt.Sprintf("%d %s", n>>shift, unit)
		}
	}
	return fmt.Sprintf("%d bytes", n)
}

// TestManualHasTheLimitsOfEveryRoute prints the table for docs/reference/limits.md if the page has another one.
func TestManualHasTheLimitsOfEveryRoute(t *testing.T) {
	type line struct {
		api    routing.API
		limits string
	}
	var lines []line
	names, most := map[line][]string{}, map[routing.API]line{}
	for _, r := range server.Routes() {
		if r.Body.BytesMax == 0 {
			continue
		}
		items, pool := "-", "-"
		if r.Body.ItemsMax > 0 {
			items = fmt.Sprint(r.Body.ItemsMax)
		}
		if r.Pool.Max > 0 {
			pool = fmt.Sprint(r.Pool.Max)
		}
		l := line{r.API, size(r.Body.BytesMax) + " | " + items + " | " + pool}
		if names[l] == nil {
			lines = append(lines, l)
		}
		name := r.Pattern
		if r.API == routing.S3 {
			name = cmp.Or(r.Audit, name)
		}
		if names[l] = append(names[l], "`"+name+"`"); len(names[l]) > len(names[most[r.API]]) {
			most[r.API] = l
		}
	}
	want := "| API | Routes | Body | Items | At the same time |\n| --- | --- | --- | --- | --- |\n"
	for _, l := range lines {
		routes := strings.Join(names[l], ", ")
		if most[l.api] == l {
			routes = "by default"
		}
		want += fmt.Sprintf("| %s | %s | %s |\n", l.api, routes, l.limits)
	}
	page, err := os.ReadFile(testkit.RepoPath("docs/reference/limits.md"))
	if err != nil || !strings.Contains(string(page), want+"\n") {
		t.Errorf("want this table in docs/reference/limits.md (%v):\n%s", err, want)
	}
}
