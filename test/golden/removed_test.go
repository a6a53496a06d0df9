//go:build integration

package golden

import (
	"regexp"
	"testing"
)

// removal is a regular expression for a part of a record, and the text that replaces it.
type removal struct{ old, now string }

// removals returns, by file, what the table in CHANGELOG.md removes since the recorded release.
func removals() map[string][]removal {
	confirm := removal{`^cairn replication confirm `, "cairn confirm "}
	progress := removal{`^(POST /v1/verify\t.*)\t\.progress\b`, "$1"} // a quick verification sends none
	return map[string][]removal{
		"routes.txt": {{`\tscheme=Basic\b`, "\tscheme=AWS4-HMAC-SHA256"}},
		"admin.txt":  {progress},
		"json.txt":   {confirm, {`^(POST /v1/verify \.progress\t.*)\tseen$`, "$1"}, {`^POST /v1/replication/verify \.\w+\.basic\t.*\n`, ""}},
		"output.txt": {confirm, {`^cairn backup metadata --to `, "cairn backup metadata --output "}},
		"config.txt": {{`^key legacy-auth\n`, ""}},
		"commands.txt": {
			{`^.* --legacy-auth\t.*\n`, ""},
			{`^cairn (alarms notify|aside free|audit on|audit off|cluster remove|drive remove|keys keep|replication confirm)\s.*\n`, ""},
			{`^.* --(limit|out|stay|to|wait)\t.*\taliases=.*\n`, ""},
			{`\taliases=(limit|out|stay|to|wait)$`, ""},
			{`^(cairn (?:backup metadata|salvage get)\t.*)\trequires=\S*--to\b`, "$1"},
			{`^cairn encrypt (start|stop) --bucket\t.*\n`, ""},
			{`^(cairn auth explain --context\t.*)\tlist=none$`, "$1"},
		},
	}
}

// applyRemovals returns the text of a file of the record as it must hold now.
func applyRemovals(t *testing.T, file, text string) string {
	t.Helper()
	for _, r := range removals()[file] {
		old := regexp.MustCompile("(?m)" + r.old)
		if !old.MatchString(text) {
			t.Errorf("%s has no %s: delete that removal", file, r.old)
		}
		text = old.ReplaceAllString(text, r.now)
	}
	return text
}
