package show

import (
	"strings"
	"testing"

	"cairn/server/status"
)

func TestUsageKeepsOffsiteBytesOutOfTheRatioOfDrives(t *testing.T) {
	var out strings.Builder
	UsageTotal(&out, &status.UsageTotal{
		Classes:      []status.ClassUsage{{Class: "STANDARD", Bytes: 100}, {Class: "GLACIER", Bytes: 900, OffsiteBytes: 900}},
		Drives:       &status.DriveUse{Live: 300},
		Repositories: []status.RepositoryUsage{{Location: "cloud/cold", StoredBytes: 950, Reads: 1, Writes: 2, Retrievals: 3, SentBytes: 4}},
	})
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"off-site 900 B", "3.00 bytes per byte", "cloud/cold 950 B 1 2 3 4 B 0 B"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestReportDoesNotClaimThatOffsiteDataWasRead(t *testing.T) {
	for _, importing := range []bool{false, true} {
		var out strings.Builder
		Report(&out, &status.Report{Offsite: true, Importing: importing})
		if got := out.String(); !strings.Contains(got, "off-site data was not read") || !strings.Contains(got, "data on drives") {
			t.Errorf("got %q, want a verdict only about drives", got)
		}
	}
}
