package usage

import (
	"strings"
	"time"

	"cairn/storage/base/errs"
)

const monthLayout = "2006-01"

// monthOf returns the beginning of a time's month in UTC.
func monthOf(t time.Time) time.Time {
	year, month, _ := t.UTC().Date()
	return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC)
}

// parseMonth returns the beginning of a month as people write it. A month without a year is the latest of that name.
func parseMonth(text string, current time.Time) (time.Time, error) {
	words := strings.Join(strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return strings.ContainsRune(" -/.,", r) }), " ")
	switch strings.TrimSuffix(words, " month") {
	case "", "this", "current":
		return current, nil
	case "last", "previous":
		return current.AddDate(0, -1, 0), nil
	}
	for _, layout := range []string{"2006 1", "1 2006", "200601", "January 2006", "Jan 2006", "2006 January", "2006 Jan"} {
		if t, err := time.Parse(layout, words); err == nil {
			return t, nil
		}
	}
	for _, layout := range []string{"January", "Jan", "1"} {
		if t, err := time.Parse(layout, words); err == nil {
			return current.AddDate(0, -int(current.Month()+12-t.Month())%12, 0), nil
		}
	}
	return time.Time{}, invalid("%q is not a month: write it like %s, %s or last", errs.Clip(text), current.Format(monthLayout), current.Month())
}

func invalid(format string, args ...any) error {
	return errs.Newf(errs.InvalidArgument, "", "", format, args...)
}
