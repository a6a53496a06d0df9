package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"cairn/server/status"
	"cairn/test/testkit"
)

func TestTimesAreReadAsPeopleWriteThem(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 27, 0, 30, 0, 0, berlin)
	for want, texts := range map[string][]string{
		"2026-12-26 17:00:00 UTC": {
			"2026-12-26 18:00", " 2026-12-26  18:00:00 ", "2026-12-26T17:00:00Z", "2026-12-26 17:00 utc", "2026-12-26T12:00-05:00",
			"2026-12-26 22:30 +0530", "2026-12-26 19:00 UTC+2", "2026-12-26 12:00 America/New_York", "Yesterday 18:00",
			"yesterday at 6:00 PM", "today 17:00 UTC", "6h30m ago", "6.5 hours ago", "390 min ago", "389 mins 60 secs ago",
			"Sat, 26 Dec 2026 17:00:00 GMT", "Sat Dec 26 17:00:00 UTC 2026", "Sat Dec 26 05:00:00 PM UTC 2026",
			"Sat Dec 26 20:00:00 +03 2026", "Sat, 26 Dec 2026 19:00:00 GMT+2",
		},
		"2026-12-26 17:00:00.123 UTC": {"2026-12-26 18:00:00.123 +01:00"},
		"2026-12-26 23:29:59.995 UTC": {"5ms ago"},
		"2026-12-18 23:30:00 UTC":     {"8d ago", "1 week 1 day ago"},
		"2026-10-25 02:00:00 UTC":     {"2026-10-25 3:00"},
		"2026-12-26 23:30:00 UTC":     {"now"},
	} {
		for _, text := range append(texts, want) {
			if got, err := parseTime(text, now, timeRules{exact: true}); err != nil || status.ExactTime(got.UTC()) != want {
				t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
			}
		}
	}
	for want, texts := range map[string][]string{
		"no time of day": {"2026-12-26", "yesterday"}, "no day": {"18:00"}, "day and month": {"01/02/2026 18:00", "1.2.26"},
		"abbreviations": {"2026-12-26 18:00 CST", "Sat Dec 26 18:00:00 CST 2026"}, "twice": {"2026-10-25 02:30"}, "set forward": {"2026-03-29 02:30"},
		"does not exist": {"2026-02-30 10:00", "today 25:00", "today 13:00 pm"}, "duration": {"2h"},
		"does not know":     {"today 10:00 Mars/Base", "today 10:00 +25:00"},
		"cannot understand": {"", "soon", "-2h ago", "1M ago", "+2h ago", "0", "99999999999w ago", "1798000000"},
	} {
		for _, text := range texts {
			if _, err := parseTime(text, now, timeRules{exact: true}); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%q: got %v, want an error with %q", text, err, want)
			}
		}
	}
	for _, text := range []string{"yesterday", "2026-12-26", "24h30m"} {
		if got, err := parseTime(text, now, timeRules{}); err != nil || status.ExactTime(got) != "2026-12-26 00:00:00 +01:00" {
			t.Errorf("since %q: got %s, %v; want the beginning of the day before", text, got, err)
		}
	}
}

func TestSimulationDoesNotTakeADurationForThePast(t *testing.T) {
	dir, addr := runningAs(t, &all{})
	code, _, stderr := run(t, Deps{Now: noonInTokyo}, "lifecycle", "simulate", "b", "--at", "30d", "-d", dir, "--admin", addr)
	if code != 0 || !strings.Contains(stderr, "2027-01-26 12:00:00 +09:00") {
		t.Errorf("got exit code %d and %q, want 0 and the date in 30 days", code, stderr)
	}
}

func noonInTokyo() time.Time { return time.Date(2026, 12, 27, 12, 0, 0, 0, time.FixedZone("", 9*3600)) }

func TestEveryTimeFlagPrintsWhatItUnderstood(t *testing.T) {
	const local, utc = "2026-12-26 18:00:00 +09:00", "2026-12-26 18:00:00 UTC"
	dir, addr := runningAs(t, &all{})
	store := " -d " + dir + " --admin " + addr
	secret := filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(secret, []byte("a secret and a passphrase"), 0o600))
	known := map[string]string{
		"restore store": "s3://backup --list --endpoint http://" + addr + " --access-key k --secret-key-file " + secret +
			" --passphrase @" + secret,
		"audit find": store, "lifecycle simulate": "b" + store,
		"bucket changes": "b" + store, "bucket restore": "b --plan" + store, "bucket purge": "b --plan" + store,
		"events tail": "--no-follow" + store, "events replay": "x" + store,
		"salvage list": t.TempDir(), "salvage get": t.TempDir() + " -o " + t.TempDir(),
	}
	parser, err := newParser(t.Context(), Deps{}, &commands{})
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, leaf := range parser.Model.Leaves(false) {
		for _, f := range leaf.Flags {
			if _, isTime := f.Target.Interface().(time.Time); !isTime && !strings.Contains(f.PlaceHolder, "TIME") {
				continue
			}
			others, ok := known[leaf.Path()]
			if !ok {
				t.Fatalf("add %s to this test", leaf.Path())
			}
			seen[leaf.Path()] = true
			args := strings.Fields(leaf.Path() + " " + others + " --" + f.Name)
			for text, want := range map[string]string{
				"2026-12-26 18:00": local, "2026-12-26T18:00:00Z": utc, "yesterday 18:00": local, "18h ago": local,
			} {
				_, _, stderr := run(t, Deps{Now: noonInTokyo}, append(args, text)...)
				if want = "--" + f.Name + " means " + want; !strings.Contains(stderr, want) {
					t.Errorf("%s %q: want %q, got %s", leaf.Path(), text, want, stderr)
				}
			}
			if code, _, stderr := run(t, Deps{}, append(args, "01/02/2026")...); code != ExitUsage || !strings.Contains(stderr, "ambiguous") {
				t.Errorf("%s --%s: want an ambiguous date rejected, got exit code %d: %s", leaf.Path(), f.Name, code, stderr)
			}
		}
	}
	if len(seen) != len(known) {
		t.Errorf("want %d commands with times, found %v", len(known), seen)
	}
}

func TestProgramsGetNoRemarksAboutTimes(t *testing.T) {
	dir, addr := runningAs(t, &all{})
	for _, text := range []string{"2026-12-27T01:00:00Z", "2h", "2026-12-27 11:00"} {
		code, _, stderr := run(t, Deps{Now: noonInTokyo}, "lifecycle", "simulate", "b", "--at", text, "--json", "-d", dir, "--admin", addr)
		if code != ExitOK || stderr != "" {
			t.Errorf("%q: want exit code 0 and no remark, got %d and %q", text, code, stderr)
		}
	}
}

func FuzzTimesKeepTheirMeaning(f *testing.F) {
	for _, text := range []string{
		"2027-01-02", "2027-01-02  3:04", "2027-01-02T15:04:05,1234567891", "2027-01-02T15:04:05+23:00", "+2h", ".5H", "500ms",
		"1 week 2d ago", "yesterday at 6:00 pm", "2026-10-25 03:30 Europe/Berlin", "Sat, 26 Dec 2026 17:00:00 GMT",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		now := noonInTokyo()
		got, err := parseTime(text, now, timeRules{})
		if exact, exactErr := parseTime(text, now, timeRules{exact: true}); exactErr == nil && (err != nil || !exact.Equal(got)) {
			t.Errorf("%q: want %s as for a restore, got %s (%v)", text, exact, got, err)
		}
		if year := got.UTC().Year(); err != nil || year < 0 || year > 9999 {
			return
		}
		printed := status.ExactTime(got.UTC())
		if again, err := parseTime(printed, now, timeRules{exact: true}); err != nil || !again.Equal(got.Truncate(time.Millisecond)) {
			t.Errorf("%q: want %q to mean the same, got %s (%v)", text, printed, again, err)
		}
	})
}
