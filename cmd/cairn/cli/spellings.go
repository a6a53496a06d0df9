package cli

import (
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// synonyms returns groups of verbs that users expect to be interchangeable. Each one reaches the command that has
// another name of its group.
func synonyms() [][]string {
	return [][]string{{"create", "add"}, {"delete", "remove", "rm"}, {"list", "ls"}, {"show", "info", "describe"}}
}

// spellings returns all words that reach a command.
func spellings(command *kong.Node) []string {
	names := []string{command.Name}
	for _, group := range synonyms() {
		if slices.Contains(group, command.Name) {
			names = append(names, group...)
		}
	}
	if len(command.Children) > 0 {
		singular := strings.TrimSuffix(command.Name, "s")
		names = append(names, singular, singular+"s")
	}
	return names
}

// respell replaces the other spellings of commands with their names. It changes no argument or value.
func respell(parser *kong.Kong, args []string) []string {
	args, command := slices.Clone(args), parser.Model.Node
	for i, word := range args {
		if word == "--help" || word == "-h" {
			continue
		}
		at := slices.IndexFunc(command.Children, func(n *kong.Node) bool { return slices.Contains(spellings(n), word) })
		if at < 0 {
			break
		}
		command = command.Children[at]
		args[i] = command.Name
	}
	return args
}
