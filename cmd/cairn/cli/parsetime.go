package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

const timeExamples = "write it like '2026-12-26 18:00', '2026-12-26 18:00 +01:00', 'yesterday 18:00' or '2h ago'"

var (
	clockTime  = regexp.MustCompile(`(?i)^(\d{4}-\d\d-\d\d|today|yesterday)?(?:(?:^|t|,? (?:at )?)(\d\d?)(:\d\d)(:\d\d(?:[.,]\d+)?)?(?: ?([ap]m)\b)?)? ?([a-z+-]\S*)?$`)
	localDate  = regexp.MustCompile(`^\d\d?[./-]\d\d?[./-]\d`)
	zoneOffset = regexp.MustCompile(`^(?:UTC|GMT)?([+-])(0?\d|1[0-4])(?::?([0-5]\d))?$`)
)

// timeRules are the differences between the flags that take a time.
type timeRules struct {
	// exact rejects a day without a time and a duration without "ago". Otherwise, a day means its beginning.
	exact bool
	// future reads a duration without "ago" as a time after now.
	future bool
}

// readTime reads the time in a flag, and prints what it has understood. It returns the zero time for "".
func (d Deps) readTime(flag, text string, rules timeRules) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	now := d.Now()
	t, err := parseTime(text, now, rules)
	if err != nil {
		return t, usage(fmt.Errorf("%s: %w", flag, err))
	}
	tense := []string{"in the past", "now", "in the future"}[t.Compare(now)+1]
	if !d.json || d.Ask != nil { // programs that read JSON may merge both outputs
		terminal.Fprintf(d.Stderr, "%s means %s, which is %s.\n", flag, status.ExactTime(t), tense)
	}
	return t, nil
}

// parseTime reads a moment as people write it. A time without a zone is in that of now. It rejects text that can mean
// several moments, with the reason.
func parseTime(text string, now time.Time, rules timeRules) (time.Time, error) {
	text = strings.Join(strings.Fields(text), " ")
	if strings.EqualFold(text, "now") {
		return now, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	if span, ok := parseSpan(strings.TrimSuffix(text, " ago")); ok {
		if rules.future && !strings.HasSuffix(text, " ago") {
			return now.Add(span), nil
		}
		if rules.exact && !strings.HasSuffix(text, " ago") {
			return time.Time{}, fmt.Errorf("%q is a duration, not a time: write '%s ago'", text, text)
		}
		return now.Add(-span), nil
	}
	m := clockTime.FindStringSubmatch(numericDate(text))
	switch {
	case localDate.MatchString(text):
		return time.Time{}, fmt.Errorf("%q is ambiguous, because the order of day and month differs between countries: %s", text, timeExamples)
	case m == nil || m[1] == "" && m[2] == "":
		return time.Time{}, fmt.Errorf("cannot understand the time %q: %s", text, timeExamples)
	case m[1] == "":
		return time.Time{}, fmt.Errorf("%q is ambiguous, because it has no day: write 'today %s' or 'yesterday %s'", text, text, text)
	case m[2] == "" && rules.exact:
		return time.Time{}, fmt.Errorf("%q is ambiguous, because it has no time of day: write it like '%s 18:00'", text, m[1])
	}
	zone, err := parseZone(m[6], now.Location())
	if err != nil {
		return time.Time{}, err
	}
	wall, err := wallClock(now.In(zone), strings.ToLower(m[1]), m[2]+m[3]+m[4], strings.ToLower(m[5]))
	if err != nil {
		return time.Time{}, fmt.Errorf("the date or time %q does not exist: %s", text, timeExamples)
	}
	return inZone(wall, zone)
}

// numericDate rewrites HTTP dates and the output of date(1) for clockTime. It keeps their zone as text, because
// time.Parse takes an unknown abbreviation for UTC.
func numericDate(text string) string {
	for _, layout := range []string{time.RFC1123, time.UnixDate, "Mon Jan _2 03:04:05 PM MST 2006"} {
		if t, err := time.ParseInLocation(layout, text, time.UTC); err == nil {
			zone, _ := t.Zone()
			return t.UTC().Format("2006-01-02 15:04:05.999 ") + zone
		}
	}
	return text
}

// parseSpan reads durations like "90 minutes" or "1d12h". A sign would leave the direction unclear, and "0" may be
// meant as a Unix time.
func parseSpan(text string) (time.Duration, bool) {
	span, err := config.ParseDuration(text)
	return span, err == nil && text != "0" && !strings.ContainsAny(text, "+-")
}

func parseZone(name string, local *time.Location) (*time.Location, error) {
	upper := strings.ToUpper(name)
	switch m := zoneOffset.FindStringSubmatch(upper); {
	case name == "":
		return local, nil
	case upper == "Z" || upper == "UTC" || upper == "GMT":
		return time.UTC, nil
	case m != nil:
		offset, err := time.ParseDuration(m[1] + m[2] + "h0" + m[3] + "m")
		return time.FixedZone("", int(offset.Seconds())), err
	case !strings.ContainsAny(name, "/+-"):
		return nil, fmt.Errorf("the time zone %q is ambiguous, because zones share their abbreviations: use UTC, an offset like +01:00, or a name like Europe/Berlin", name)
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, fmt.Errorf("this machine does not know the time zone %q: use UTC or an offset like +01:00", name)
	}
	return zone, nil
}

// wallClock returns a day and a time of day as if they were in UTC. half is "am", "pm" or "".
func wallClock(now time.Time, day, clock, half string) (time.Time, error) {
	if back := slices.Index([]string{"today", "yesterday"}, day); back >= 0 {
		day = time.Date(now.Year(), now.Month(), now.Day()-back, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	}
	for _, layout := range []string{"", "15:04", "15:04:05", "3:04pm", "3:04:05pm"} {
		if t, err := time.Parse(time.DateOnly+"T"+layout, day+"T"+clock+half); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errors.New("out of range")
}

// inZone returns the one moment at which the clocks of a zone show wall. time.Date would guess when clocks change.
func inZone(wall time.Time, zone *time.Location) (time.Time, error) {
	var found []time.Time
	for _, days := range []int{-1, 1} {
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := t.Zone(); actual == offset && !slices.ContainsFunc(found, t.Equal) {
			found = append(found, t)
		}
	}
	switch len(found) {
	case 0:
		return time.Time{}, fmt.Errorf("%s does not exist in this time zone, because the clocks were set forward: choose another time, or use UTC", wall.Format(time.DateTime))
	case 1:
		return found[0], nil
	}
	return time.Time{}, fmt.Errorf("%s is ambiguous, because the clocks were set back and showed it twice: write '%s' or '%s'",
		wall.Format(time.DateTime), status.ExactTime(found[0]), status.ExactTime(found[1]))
}
