package cli

import (
	"encoding/json"
	"math"
	"strings"
	"testing"

	"cairn/server/status"
	"cairn/test/testkit/tier"
)

func runPlan(t *testing.T, args ...string) (code int, stdout, stderr string) {
	var out, errOut strings.Builder
	code = Run(t.Context(), append([]string{"plan"}, args...), Deps{Stdout: &out, Stderr: &errOut})
	return code, out.String(), errOut.String()
}

func TestPlanPredictsSpaceAndProtection(t *testing.T) {
	tier.CI(t)
	const (
		oneDrive, twoDrives = "Any one drive can fail.", "Any two drives can fail."
		machine             = "Any one machine can fail."
		machineOrTwo        = "Any one machine, or any two drives, can fail."
	)
	for _, c := range []struct {
		line, schemes, protection string
		usableTB                  float64
	}{
		{"4TB", "1+0", "There is one copy", 4},
		{"4 TB 4000GB", "1+1", oneDrive + " If it fails while the server is stopped, run 'cairn recover'.", 4},
		{"4TB 4TB 4TB", "2+1", oneDrive, 8},
		{"4TB 4TB 4TB 4TB", "2+2", oneDrive, 8},
		{"4TB 4TB 4TB 4TB 4TB 4TB", "4+2", twoDrives, 16},
		{"4TB,4TB, 8TB 8TB", "3+1 1+1", oneDrive, 16},
		{"1TB 2TB 4TB 10TB", "3+1 2+1 1+1", oneDrive, 7},
		{"1TB 4TB 4TB 4TB 4TB 4TB", "4+2 3+2", twoDrives, 13},
		{"4TB 4TB 4TB 4TB 4TB 4TB 12TB 12TB 12TB 12TB", "6+2 2+2", twoDrives, 48},
		{"a=4TB b=4TB", "1+1", "Machine b can fail. If a fails, run 'cairn recover' on b.", 4},
		{"a=4TB,4TB b=4TB,4TB w=witness", "2+2", machineOrTwo, 8},
		{"a=4TB b=4TB c=4TB", "2+1", machine, 8},
		{"a=4TB,4TB b=8TB c=8TB", "2+1", machine, 16},
		{"a=2TB b=4TB c=12TB", "2+1 1+1", machine, 6},
		{"a=4TB,4TB,4TB,4TB b=4TB,4TB,4TB,4TB c=4TB,4TB,4TB,4TB", "7+5", machineOrTwo, 28},
		{"--zones a=4TB,4TB b=4TB,4TB c=4TB 4TB", "3+3", "Any one zone, or any two drives, can fail.", 12},

		{"3,6TiB 3.6t", "1+1", oneDrive, 3.958},
		{"1TB 8TB", "1+1", oneDrive, 1},
		{"--zones a=2TB b=4TB c=12TB", "1+2", "Any one zone can fail.", 2},
		{"--level drives=2 4TB 4TB 4TB", "1+2", oneDrive, 4},
		{"--level none 4TB 8TB", "1+0", "There is one copy of each object", 12},
		{"--level redundant-disks 4TB", "1+0", "cairn keeps one copy and relies on your RAID.", 4},
		{"--level redundant-disks a=4TB b=4TB c=4TB", "2+1", machine, 8},
	} {
		code, out, errOut := runPlan(t, append(strings.Fields(c.line), "--json")...)
		var p status.Prediction
		if err := json.Unmarshal([]byte(out), &p); err != nil || code != ExitOK {
			t.Fatalf("%s: want a prediction, got exit code %d, %v and %s", c.line, code, err, errOut)
		}
		var schemes []string
		for _, l := range p.Layers {
			schemes = append(schemes, l.Scheme)
		}
		if math.Abs(float64(p.UsableBytes)/1e12-c.usableTB) > 0.001 || strings.Join(schemes, " ") != c.schemes || !strings.HasPrefix(p.Protection.Text, c.protection) {
			t.Errorf("%s: want %v TB as %s and %q, got %s", c.line, c.usableTB, c.schemes, c.protection, out)
		}
	}
}

func TestPlanExplainsBadSizes(t *testing.T) {
	for input, want := range map[string]string{
		"":                          "is empty",
		"4":                         "a number with a unit",
		"4T 4":                      "a number with a unit",
		"a=":                        "a number with a unit",
		"4T\x1b[2J":                 `"4T\x1b[2J"`,
		"4XB":                       "a number with a unit",
		"4T:tape":                   "not a label",
		"4T:meta":                   "no drive for objects",
		"4,000G":                    "ambiguous",
		"witness":                   "machine of its own",
		"a=4T w=witness 4T":         "machine of its own",
		"w=witness":                 "no drive for objects",
		"0T":                        "cannot be the size",
		"99999T":                    "cannot be the size",
		"a=4T b=4T a=4T":            "occurs twice",
		strings.Repeat("4T ", 1001): "at most 1000",
	} {
		if code, out, errOut := runPlan(t, input); code != ExitUsage || out != "" || !strings.Contains(errOut, want) {
			t.Errorf("%.30q: want exit code %d and %q, got %d and %q", input, ExitUsage, want, code, errOut)
		}
	}
}

func TestPlanRejectsImpossibleLevels(t *testing.T) {
	for level, want := range map[string]string{"node": "at least two nodes", "drives=2": "at least three drives", "raid5": "not a protection level"} {
		if code, out, errOut := runPlan(t, "--level", level, "4T", "4T"); code != ExitUsage || out != "" || !strings.Contains(errOut, want) {
			t.Errorf("%s: want exit code %d and %q, got %d and %q", level, ExitUsage, want, code, errOut)
		}
	}
}

func TestPlanShowsMedia(t *testing.T) {
	drives := "1T:meta" + strings.Repeat(" 2T:ssd", 3) + strings.Repeat(" 16T:hdd", 9)
	code, out, errOut := runPlan(t, "--media", "hdd,standard=SSD", drives)
	for _, want := range []string{"meta: 1 drive", "ssd: 3 drives", "STANDARD on ssd as 1+2: room for about 2.0 TiB", "GLACIER on hdd as 7+2: room for about 112",
		"With objects in ONEZONE_IA: "} {
		if code != ExitOK || !strings.Contains(out, want) || strings.Contains(out, "unused") {
			t.Errorf("want %q and no unused space, got %s%s", want, out, errOut)
		}
	}
	for media, want := range map[string]string{
		"tape": "not a medium", "STANDARD=": "not a medium", "=ssd": "not a storage class", "GLACIER_IR=hdd": "shares that of STANDARD_IA",
		"ssd,hdd": "second medium", "STANDARD=ssd": "too few drives have the label ssd",
	} {
		if code, _, errOut := runPlan(t, "--media", media, "4T:ssd 4T:hdd 4T:hdd"); code != ExitUsage || !strings.Contains(errOut, want) {
			t.Errorf("%s: want exit code %d and %q, got %d and %q", media, ExitUsage, want, code, errOut)
		}
	}
}

func TestPlanShowsWhatEachClassSaves(t *testing.T) {
	for drives, lines := range map[string][]string{
		strings.Repeat(" 4T", 8):            {"GLACIER_IR as 6+2: 1.33 times the size, saves nothing"},
		strings.Repeat(" 4T", 24):           {"STANDARD as 6+2: 1.33 times", "GLACIER_IR as 10+2: 1.20 times the size, saves 10%", "DEEP_ARCHIVE as 17+3: 1.18 times the size, saves 12%"},
		strings.Repeat(" 4T 4T 4T:cold", 3): {"DEEP_ARCHIVE as 1+2: 3.00 times the size, takes 100% more"},
		strings.Repeat(" 4T 4T 4T:cold", 2): {"The cold drives are too few"},
	} {
		_, out, errOut := runPlan(t, drives)
		for _, want := range lines {
			if !strings.Contains(out, want) {
				t.Errorf("want %q, got %s%s", want, out, errOut)
			}
		}
	}
}

func TestPlanSaysWhatZonesCostIfAnotherLevelGivesMuchMore(t *testing.T) {
	for line, want := range map[string]string{
		"--zones a=4T b=4T c=4T": "leaves 4.0 TiB usable. The level zone has enough for the loss of a zone, and leaves 8.0 TiB.",
		"a=4T b=4T c=4T":         "",
		"--zones a=4T b=4T":      "",

		"--zones --level zone+drive a=4T b=4T c=4T": "",
		"--zones a=4T,4T,4T b=4T,4T,4T c=4T,4T,4T":  "", // 5+4 instead of 6+3
	} {
		code, out, errOut := runPlan(t, strings.Fields(line)...)
		if code != ExitOK || !strings.Contains(out, want) || strings.Contains(out, "'cairn protect zone --plan'") != (want != "") {
			t.Errorf("%s: want the cost %q, got %s%s", line, want, out, errOut)
		}
	}
}
