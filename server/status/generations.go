package status

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"cairn/storage/base/terminal"
	"cairn/storage/topology"
)

// Generation is the metadata of a store since a recovery or restore, or since its beginning.
type Generation struct {
	ID         string            `json:"id"`
	Began      *time.Time        `json:"began,omitempty"`
	Superseded bool              `json:"superseded,omitempty"` // a later one exists
	Drives     []GenerationDrive `json:"drives"`
	Rejoin     []string          `json:"rejoin,omitempty"` // nodes and drives with changes that the latest generation lacks
}

// GenerationDrive is what a drive has of a generation.
type GenerationDrive struct {
	Name    string     `json:"name"`
	Groups  int        `json:"groups"`            // of which it has a replica
	Changed *time.Time `json:"changed,omitempty"` // last
}

// printGenerations writes what each drive holds, and the commands that choose between generations.
func printGenerations(w io.Writer, all []Generation) {
	second := func(t *time.Time) string {
		if t == nil {
			return "-"
		}
		return t.UTC().Format(time.DateTime)
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "GENERATION\tBEGAN (UTC)\tDRIVE\tGROUPS\tLAST CHANGE (UTC)\tSTATE")
	for _, g := range all {
		state := "current"
		if len(g.Rejoin) > 0 {
			state = "superseded, with changes of its own"
		} else if g.Superseded {
			state = "superseded"
		}
		for _, d := range g.Drives {
			terminal.Fprintf(table, "%s\t%s\t%s\t%d\t%s\t%s\n", g.ID, second(g.Began), d.Name, d.Groups, second(d.Changed), state)
		}
	}
	_ = table.Flush() // the caller checks w
	for _, g := range all {
		for _, name := range g.Rejoin {
			terminal.Fprintf(w, "To give up the changes on %s, run 'cairn rejoin %s'.\n", name, topology.ShellArgument(name))
		}
		if len(g.Rejoin) > 0 {
			terminal.Fprintf(w, "To continue with generation %s instead, run 'cairn recover --from %[1]s --plan' on one of its nodes.\n", g.ID)
		}
	}
}
