package cli

import (
	"fmt"

	"github.com/alecthomas/kong"
)

// rejectRepeated rejects a repeated flag that takes one value. Only the last value would count, so the command would
// report success for a part of what was requested.
func rejectRepeated(parsed *kong.Context) error {
	seen := map[*kong.Flag]bool{}
	for _, p := range parsed.Path {
		f := p.Flag
		if f == nil || p.Resolved || f.IsBool() || f.IsCumulative() {
			continue
		}
		if isSetting(f) && f.Name != "apply" { // a second file looks like an addition
			continue
		}
		if seen[f] {
			return fmt.Errorf("--%s takes only one value, so nothing was changed: specify it only once", f.Name)
		}
		seen[f] = true
	}
	return nil
}

// isSetting reports whether a flag can also come from a variable or the configuration file. Wrappers supply such
// flags, and users override them with a later or an empty one. For those of a server, see config.RejectEmpty.
func isSetting(f *kong.Flag) bool { return f.Group != nil || len(f.Envs) > 0 }
