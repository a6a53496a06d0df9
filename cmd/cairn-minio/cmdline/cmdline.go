// Package cmdline parses command lines that were written for other programs. Flags may be in any position, and long
// names may have one dash or two.
package cmdline

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Flags lists the flags of a command, separated by spaces. A flag has its spellings separated by "|", and ends with "="
// if it takes a value: "force region= recursive|r". The first spelling is its name.
type Flags string

// Find returns the name of the flag with this spelling, or "", and reports whether the flag takes a value.
func (f Flags) Find(spelling string) (name string, takesValue bool) {
	for flag := range strings.FieldsSeq(string(f)) {
		flag, takesValue = strings.CutSuffix(flag, "=")
		if names := strings.Split(flag, "|"); slices.Contains(names, spelling) {
			return names[0], takesValue
		}
	}
	return "", false
}

// Line is a parsed command line.
type Line struct {
	Words  []string // the arguments that are not flags
	values map[string][]string
}

// Parse rejects unknown flags by name. Everything after "--" is a word.
func Parse(args []string, flags Flags) (Line, error) {
	line := Line{values: map[string][]string{}}
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			line.Words = append(line.Words, args[i+1:]...)
			break
		}
		if !IsFlag(args[i]) {
			line.Words = append(line.Words, args[i])
			continue
		}
		written, value, hasValue := strings.Cut(args[i], "=")
		name, takesValue := flags.Find(strings.TrimLeft(written, "-"))
		switch {
		case name == "":
			return Line{}, fmt.Errorf("flag %s is not supported", written)
		case takesValue && !hasValue:
			if i++; i == len(args) {
				return Line{}, fmt.Errorf("flag %s needs a value", written)
			}
			value = args[i]
		case !takesValue && hasValue:
			on, err := strconv.ParseBool(value)
			if err != nil {
				return Line{}, fmt.Errorf("flag %s is %q: use true or false", written, value)
			}
			if !on {
				delete(line.values, name)
				continue
			}
		}
		line.values[name] = append(line.values[name], value)
	}
	return line, nil
}

// IsFlag reports whether an argument looks like a flag.
func IsFlag(arg string) bool { return len(arg) > 1 && arg[0] == '-' }

// Has reports whether a flag is set.
func (l Line) Has(name string) bool { return len(l.values[name]) > 0 }

// Value returns the last value of a flag, or "".
func (l Line) Value(name string) string {
	if all := l.values[name]; len(all) > 0 {
		return all[len(all)-1]
	}
	return ""
}

// Values returns all values of a repeated flag.
func (l Line) Values(name string) []string { return l.values[name] }
