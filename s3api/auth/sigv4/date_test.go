package sigv4

import (
	"testing"
	"time"
)

func TestParseDate(t *testing.T) {
	want := time.Date(1994, 11, 6, 8, 49, 37, 0, time.UTC)
	for _, s := range []string{
		"Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994", // the formats of HTTP
		"Sun, 6 Nov 1994 08:49:37 GMT", "6 Nov 1994 08:49:37 GMT", "Sunday, 6-Nov-94 08:49:37 GMT", "Sun Nov 6 08:49:37 1994", " Sun, 06 Nov 1994 08:49:37 UTC ",
		"Sun, 06 Nov 1994 08:49:37 -0000", "Sun, 6 Nov 1994 03:49:37 -0500", "06 Nov 1994 08:49:37 +0000",
		"1994-11-06T08:49:37Z", "1994-11-06T08:49:37.000Z", "1994-11-06T09:49:37+01:00", "1994-11-06T09:49:37+0100", "19941106T084937Z", "19941106T094937+0100",
	} {
		if got, err := ParseDate(s); err != nil || !got.Equal(want) || got.Location() != time.UTC {
			t.Errorf("%q: %v, %v", s, got, err)
		}
	}
	for _, s := range []string{"", "0", "now", "Sun, 06 Nov 1994", "Sun, 06 Nov 1994 08:49:37", "Sun, 06 Nov 1994 08:49:37 PST", "Sunday, 06-Nov-94 08:49:37 EST", "Sun, 31 Nov 1994 08:49:37 GMT", "1994-11-06", "1994-11-06T08:49", "784111777"} {
		if got, err := ParseDate(s); err == nil {
			t.Errorf("%q: %v", s, got)
		}
	}
}
