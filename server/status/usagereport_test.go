package status

import (
	"strings"
	"testing"
)

func TestUsageCSVHasNoFormulas(t *testing.T) {
	for name, want := range map[string]string{
		"photos": "photos", "=1+1": "'=1+1", "+1": "'+1", "-1": "'-1", "@A1": "'@A1", " =1": "' =1", "a;=1": "a;'=1", "a,b": `"a,b"`,
	} {
		var out strings.Builder
		report := UsageReport{Month: "2026-12", Lines: []UsageLine{{Account: name, Bucket: name, Reads: 7}}}
		if err := report.WriteCSV(&out); err != nil || !strings.Contains(out.String(), "\n2026-12,"+want+","+want+",7,") {
			t.Errorf("%q: got %q and %v, want the cells %s", name, &out, err, want)
		}
	}
}
