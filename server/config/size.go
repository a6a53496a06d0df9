package config

import (
	"fmt"
	"strconv"
	"strings"
)

// Size is a number of bytes, written like 512K, 64MiB, 10 GiB, 1.5T, or a plain number. As for ls, dd and systemd, K,
// M, G and T alone are powers of 1024, as KiB, MiB, GiB and TiB are; KB, MB, GB and TB are powers of 1000. Letter case
// does not matter.
type Size int64

// binaryUnits from large to small, as String writes them.
func binaryUnits() []string { return []string{"TiB", "GiB", "MiB", "KiB"} }

// unitSize is how many bytes a unit has, 0 if there is none of that name.
func unitSize(unit string) float64 {
	unit = strings.ToLower(unit)
	if unit == "" || unit == "b" {
		return 1
	}
	base := 0.0
	switch unit[1:] {
	case "", "i", "ib":
		base = 1024
	case "b":
		base = 1000
	}
	switch unit[0] {
	case 'k':
		return base
	case 'm':
		return base * base
	case 'g':
		return base * base * base
	case 't':
		return base * base * base * base
	case 'p':
		return base * base * base * base * base
	}
	return 0
}

// UnmarshalText reads a size.
func (s *Size) UnmarshalText(text []byte) error {
	in := strings.TrimSpace(string(text))
	end := strings.LastIndexAny(in, "0123456789.") + 1
	factor := unitSize(strings.TrimSpace(in[end:]))
	n, err := strconv.ParseFloat(in[:end], 64)
	if err != nil || factor == 0 || n*factor >= 1<<62 || n*factor <= -(1<<62) {
		return fmt.Errorf("size %q: want a number with a unit, as in 512M, 10GiB or 1.5T", in)
	}
	*s = Size(n * factor)
	return nil
}

// String writes the size with the largest binary unit that divides it.
func (s Size) String() string {
	for _, unit := range binaryUnits() {
		if n := Size(unitSize(unit)); s != 0 && s%n == 0 {
			return strconv.FormatInt(int64(s/n), 10) + unit
		}
	}
	return strconv.FormatInt(int64(s), 10)
}
