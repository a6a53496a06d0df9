package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// explainUsage returns the error for a command line that cannot be parsed. It ends with the way to the right help.
func explainUsage(parser *kong.Kong, args []string, err error) error {
	command, rest := deepestCommand(parser.Model.Node, args)
	if names := subcommands(command); len(names) > 0 && len(rest) > 0 {
		if suggestion, unknown := strings.CutPrefix(err.Error(), "unexpected argument "+rest[0]); unknown {
			err = fmt.Errorf("unknown command %q%s", rest[0], suggestion)
			if command.Parent != nil {
				err = fmt.Errorf("%w\nThe commands of '%s' are: %s", err, command.FullPath(), strings.Join(names, ", "))
			}
			if command.FullPath() == "cairn restore" {
				err = fmt.Errorf("%w\nTo bring back deleted objects, see 'cairn bucket restore --help'", err)
			}
		}
	}
	if meant := below(parser, args[0]); meant != "" {
		err = fmt.Errorf("unknown command %q, did you mean %s?", args[0], meant)
	}
	if habit := explainHabit(args); habit != nil {
		err = habit
	}
	return fmt.Errorf("%w\nFor usage, run '%s --help'", err, command.FullPath())
}

// deepestCommand returns the command that the first arguments name, and the other arguments.
func deepestCommand(command *kong.Node, args []string) (*kong.Node, []string) {
	for len(args) > 0 {
		i := slices.IndexFunc(command.Children, func(n *kong.Node) bool { return n.Name == args[0] })
		if i < 0 {
			break
		}
		command, args = command.Children[i], args[1:]
	}
	return command, args
}

// subcommands returns the names that the help of a command lists.
func subcommands(command *kong.Node) (names []string) {
	for _, n := range command.Children {
		if n.Type == kong.CommandNode && !n.Hidden {
			names = append(names, n.Name)
		}
	}
	return names
}
