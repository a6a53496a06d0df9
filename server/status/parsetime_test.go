package status

import (
	"fmt"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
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
			"yesterday at 6:00 PM", "today 17:00 UTC", "6h30m ago", "6.5 hours ago", "390 min ago",
			"Sat, 26 Dec 2026 17:00:00 GMT", "Sat Dec 26 17:00:00 UTC 2026", "Sat Dec 26 05:00:00 PM UTC 2026",
			"Sat Dec 26 20:00:00 +03 2026", "Sat, 26 Dec 2026 19:00:00 GMT+2",
		},
		"2026-12-26 17:00:00.123 UTC": {"2026-12-26 18:00:00.123 +01:00"},
		"2026-12-18 23:30:00 UTC":     {"8d ago", "1 week 1 day ago"},
		"2026-10-25 02:00:00 UTC":     {"2026-10-25 3:00"},
		"2026-12-26 23:30:00 UTC":     {"now"},
	} {
		for _, text := range append(texts, want) {
			if got, err := ParseTime(text, now); err != nil || ExactTime(got.UTC()) != want {
				t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
			}
		}
	}
	for want, texts := range map[string][]string{
		"no time of day": {"2026-12-26", "yesterday"}, "no day": {"18:00"}, "day and month": {"01/02/2026 18:00", "1.2.26"},
		"abbreviations": {"2026-12-26 18:00 CST", "Sat Dec 26 18:00:00 CST 2026"}, "twice": {"2026-10-25 02:30"}, "set forward": {"2026-03-29 02:30"},
		"does not exist": {"2026-02-30 10:00", "today 25:00", "today 13:00 pm"}, "duration": {"2h"},
		"does not know":     {"today 10:00 Mars/Base", "today 10:00 +25:00"},
		"cannot understand": {"", "soon", "-2h ago", "1M ago", "5ms ago", "99999999999w ago", "1798000000"},
	} {
		for _, text := range texts {
			if _, err := ParseTime(text, now); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%q: got %v, want an error with %q", text, err, want)
			}
		}
	}
	for _, text := range []string{"yesterday", "2026-12-26", "24h30m"} {
		if got, err := ParseSince(text, now); err != nil || ExactTime(got) != "2026-12-26 00:00:00 +01:00" {
			t.Errorf("since %q: got %s, %v; want the beginning of the day before", text, got, err)
		}
	}
}
