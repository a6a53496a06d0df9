package cli

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
)

// grammar returns the struct into which the command line is parsed. If the line begins with a command, it contains only
// that command: most have the flags of a server, and setting up all of them takes far longer than most commands. It is
// nil if all commands are needed, for help and explanations.
func grammar(args []string) any {
	if len(args) == 0 || slices.Contains(args, "--help") || slices.Contains(args, "-h") || slices.Contains([]string{"help", "completion", "manual"}, args[0]) {
		return nil
	}
	var fields []reflect.StructField
	for f := range reflect.TypeFor[commands]().Fields() {
		if _, command := f.Tag.Lookup("cmd"); !command || cmp.Or(f.Tag.Get("name"), strings.ToLower(f.Name)) == args[0] {
			fields = append(fields, reflect.StructField{Name: f.Name, Type: f.Type, Tag: f.Tag})
		}
	}
	if !slices.ContainsFunc(fields, func(f reflect.StructField) bool { _, command := f.Tag.Lookup("cmd"); return command }) {
		return nil
	}
	return reflect.New(reflect.StructOf(fields)).Interface()
}
