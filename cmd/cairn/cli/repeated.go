package cli

import (
	"fmt"

	"github.com/alecthomas/kong"
)

// rejectRepeated rejects a repeated flag that takes one value, in a command that removes something. Only the last value
// would count, so the command would report success for a part of what was requested.
//
// Settings are exempt, because wrappers supply them and users override them. So are commands that were released without
// this check.
func rejectRepeated(parsed *kong.Context) error {
	if command := parsed.Selected(); command == nil || command.Tag.Get("effect") != "removes" || isReleasedRemover(command) {
		return nil
	}
	seen := map[*kong.Flag]bool{}
	for _, p := range parsed.Path {
		f := p.Flag
		if f == nil || p.Resolved || f.Group != nil || len(f.Envs) > 0 || f.IsBool() || f.IsCumulative() {
			continue
		}
		if seen[f] {
			return fmt.Errorf("--%s takes only one value, so nothing was changed: run the command once for each value", f.Name)
		}
		seen[f] = true
	}
	return nil
}
