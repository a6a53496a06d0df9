package cli

import (
	"context"
	"strings"
)

// ChangingCommands returns the commands that change a store.
func ChangingCommands() (names []string) {
	for name, effect := range effects() {
		if effect != reads {
			names = append(names, name)
		}
	}
	return names
}

// The values of the tag effect.
const reads, changes, removes = "reads", "changes", "removes"

// effects returns the effect of each command, by its name on the command line.
func effects() map[string]string {
	parser, err := newParser(context.Background(), Deps{}, &commands{})
	if err != nil {
		panic(err)
	}
	all := map[string]string{}
	for _, leaf := range parser.Model.Leaves(false) {
		all[strings.TrimPrefix(leaf.FullPath(), "cairn ")] = leaf.Tag.Get("effect")
	}
	return all
}
