package cli

import (
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"cairn/storage/base/terminal"
)

// jsonShape is what a command prints with --json.
type jsonShape int

const (
	jsonDocument jsonShape = iota
	jsonLines              // its flag has the tag lines
	jsonMessage            // a message, which includes the error
)

func shapeOf(command *kong.Node) jsonShape {
	if command == nil {
		return jsonDocument
	}
	if c, ok := command.Target.Addr().Interface().(interface{ wantsMessage() bool }); ok && c.wantsMessage() {
		return jsonMessage
	}
	if slices.ContainsFunc(command.Flags, func(f *kong.Flag) bool { return f.Tag.Has("lines") }) {
		return jsonLines
	}
	return jsonDocument
}

// wantsJSON reports whether a command line has --json. It also works for a line that the parser rejects.
func wantsJSON(args []string) (wants bool) {
	for _, arg := range args {
		if arg == "--" {
			break
		}
		if name, value, _ := strings.Cut(arg, "="); name == "--json" {
			wants = !slices.Contains([]string{"false", "no", "0"}, strings.ToLower(value))
		}
	}
	return wants
}

// printJSONError ends the output of a failed command with an error object.
func printJSONError(err error, stdout *output, stderr io.Writer) {
	if err == nil || err.Error() == "" { // without a text, the exit code only sums up a report
		return
	}
	to := io.Writer(stdout)
	switch {
	case stdout.err != nil, stdout.used && stdout.shape == jsonDocument: // programs expect nothing after a document
		to = stderr
	case stdout.used && stdout.shape == jsonMessage:
		return
	}
	_ = terminal.NewEncoder(to).Encode(message{Error: err.Error()}) // the exit code already reports a failure
}
