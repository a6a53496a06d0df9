package config

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/alecthomas/kong"
)

// ParseDuration reads a duration as people write it: what time.ParseDuration reads, and days and weeks too, as in 7d,
// 1w, 1d12h or 2 weeks. A day has 24 hours. Space between the parts does not matter.
func ParseDuration(text string) (time.Duration, error) {
	in := strings.TrimSpace(text)
	if d, err := time.ParseDuration(in); err == nil {
		return d, nil
	}
	bad := fmt.Errorf("duration %q: want a number with a unit, as in 90s, 15m, 12h, 7d, 1w or 1d12h", in)
	rest, negative := strings.CutPrefix(in, "-")
	if rest == "" {
		return 0, bad
	}
	part := regexp.MustCompile(`^([0-9.]+) *([A-Za-zµμ]+) *`)
	sum := time.Duration(0)
	for rest != "" {
		m := part.FindStringSubmatch(rest)
		if m == nil {
			return 0, bad
		}
		unit, factor := durationUnit(m[2])
		d, err := time.ParseDuration(m[1] + unit)
		if err != nil || unit == "" || d > (math.MaxInt64-sum)/factor {
			return 0, bad
		}
		sum, rest = sum+d*factor, rest[len(m[0]):]
	}
	if negative {
		sum = -sum
	}
	return sum, nil
}

// durationUnit is the unit of that name as time.ParseDuration knows it, and how many of those one is; "" if there is
// none.
func durationUnit(name string) (unit string, factor time.Duration) {
	if name == "M" { // may be minutes or months
		return "", 1
	}
	switch name = strings.ToLower(name); name {
	case "ns", "us", "µs", "μs", "ms", "s", "m", "h":
		return name, 1
	case "sec", "secs", "second", "seconds":
		return "s", 1
	case "min", "mins", "minute", "minutes":
		return "m", 1
	case "hour", "hours":
		return "h", 1
	case "d", "day", "days":
		return "h", 24
	case "w", "week", "weeks":
		return "h", 7 * 24
	}
	return "", 1
}

// durations makes every flag that is a time.Duration, of any command, take what ParseDuration reads.
func durations() kong.Option {
	return kong.TypeMapper(reflect.TypeFor[time.Duration](), kong.MapperFunc(func(ctx *kong.DecodeContext, target reflect.Value) error {
		var text string
		if err := ctx.Scan.PopValueInto("duration", &text); err != nil {
			return err
		}
		d, err := ParseDuration(text)
		if err != nil {
			return err
		}
		target.SetInt(int64(d))
		return nil
	}))
}
