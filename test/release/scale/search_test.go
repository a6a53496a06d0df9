//go:build scale

package scale

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/url"
	"testing"
	"time"
)

// searchFirstMax is how long the first result of a search may take, however many names a bucket has.
const searchFirstMax = time.Second

// searches looks for what is in many names, whose first results come immediately, and for one name, for which the time
// is logged.
func (v *visitor) searches(t *testing.T, keys int) {
	t.Helper()
	const common = "a common part of names"
	for what, text := range map[string]string{common: "99", "one name": flatKey(min(keys, 1_000_000) / 4)[len("flat/"):]} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, v.console+"search?"+url.Values{"bucket": {largeBucket}, "text": {text}}.Encode(), nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Cairn-Console", "1")
		began, first, seen, found := time.Now(), time.Duration(0), int64(0), 0
		resp, err := v.http.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(resp.Body)
		lines.Buffer(nil, 16<<20)
		for lines.Scan() {
			var line struct {
				Found []struct{}
				Seen  int64
				Error string
			}
			if err := json.Unmarshal(lines.Bytes(), &line); err != nil || line.Error != "" {
				t.Fatalf("%s: got %s (%v), want a line of JSON without an error", what, lines.Text(), err)
			}
			seen, found = max(seen, line.Seen), found+len(line.Found)
			if found > 0 && first == 0 {
				first = time.Since(began)
			}
		}
		resp.Body.Close()
		t.Logf("search for %s: the first result after %v, %d results in %d names after %v", what, first.Round(time.Millisecond), found, seen, time.Since(began).Round(time.Millisecond))
		if found == 0 || first > searchFirstMax && what == common {
			t.Errorf("search for %s: the first of %d results after %v, want at most %v", what, found, first, searchFirstMax)
		}
	}
}
