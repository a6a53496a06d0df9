package cli

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/alecthomas/kong"
)

// rejectEmpty rejects empty flags and arguments of a command that changes something. They usually come from an unset
// shell variable, and the command would take them as omitted, which often selects everything.
//
// The tag allowempty exempts a value that cannot widen a removal. Settings are exempt too: there, an empty flag
// overrides the environment or the configuration file.
func rejectEmpty(parsed *kong.Context) error {
	if command := parsed.Selected(); command == nil || command.Tag.Get("effect") == "reads" {
		return nil
	}
	for _, p := range parsed.Path {
		value := p.Positional
		if f := p.Flag; f != nil && !p.Resolved && f.Group == nil && len(f.Envs) == 0 {
			value = f.Value
		}
		if value != nil && !value.Tag.Has("allowempty") && isEmptyValue(value.Target) {
			return fmt.Errorf("%s is empty, so nothing was changed: specify a value", value.ShortSummary())
		}
	}
	return nil
}

func isEmptyValue(v reflect.Value) bool {
	if list, ok := v.Interface().([]string); ok {
		return len(list) == 0 || slices.Contains(list, "")
	}
	return v.Kind() == reflect.String && v.Len() == 0
}
