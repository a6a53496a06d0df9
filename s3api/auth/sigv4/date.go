package sigv4

import (
	"net/http"
	"strings"
	"time"
)

// ParseDate parses the date in a header. It accepts the three formats of HTTP (RFC 9110 5.6.7) and the variants that
// clients send, such as a day with one digit, UTC instead of GMT, or a time zone as in e-mail. It also accepts ISO
// 8601, basic and extended. An extended date without a time zone is in UTC.
func ParseDate(s string) (time.Time, error) {
	t, err := time.Parse(http.TimeFormat, s) // nearly all dates
	if err == nil {
		return t, nil
	}
	s = strings.TrimSpace(s)
	// time.Parse accepts any letters as a time zone but does not interpret them.
	if i := strings.LastIndexByte(s, ' '); i > 0 {
		switch s[i+1:] {
		case "GMT", "UTC", "UT", "Z":
			s = s[:i] + " +0000"
		}
	}
	for _, layout := range [...]string{
		"Mon, 2 Jan 2006 15:04:05 -0700", "2 Jan 2006 15:04:05 -0700", "Monday, 2-Jan-06 15:04:05 -0700", time.ANSIC,
		time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05", "20060102T150405Z0700",
	} {
		if t, err := time.Parse(layout, s); err == nil {
			return t.UTC(), nil
		}
	}
	return time.Time{}, err
}
