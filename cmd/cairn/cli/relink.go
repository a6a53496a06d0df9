package cli

import (
	"context"
	"fmt"
	"strings"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type salvageRelinkCmd struct {
	Flags adminFlags `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (salvageRelinkCmd) Help() string {
	return `After a restore or a recovery, cairn searches the drives for data that has moved, and does so again whenever the drives change. This command searches now, waits for the result, and lists the versions and uploads that still lack data. It fails if there are any.`
}

// Run is called by kong.
func (r *salvageRelinkCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	found, err := admin.Relink.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	var out strings.Builder
	for _, p := range found.Problems {
		terminal.Fprintln(&out, p)
	}
	terminal.Fprintf(&out, "searched the drives: %d versions or parts linked, %d shard locations corrected, %d versions or uploads lack data\n", found.Linked, found.Moved, found.Lacking)
	d.setResult(found)
	if _, err := terminal.Fprintf(d.Stdout, "%s", terminal.Formatted(out.String())); err != nil || found.Lacking == 0 {
		return err
	}
	return fmt.Errorf("%d versions or uploads lack data: connect missing drives, or delete them if their data is permanently lost", found.Lacking)
}
