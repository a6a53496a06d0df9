package cli

import (
	"context"
	"errors"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type splitCmd struct {
	Flags adminFlags `embed:""`
	Group uint64     `arg:"" name:"group" help:"The number of the range's metadata group, as shown by 'cairn status --all'."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (splitCmd) Help() string {
	return `Metadata ranges split automatically when they grow. This command splits a range in the middle now. Run it on the node that leads the range.`
}

// Run is called by kong.
func (s *splitCmd) Run(ctx context.Context, d Deps) error {
	if s.Group < 2 {
		return usage(errors.New("group 1 is the system group, which is not a range"))
	}
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	out, err := admin.SplitRange.Call(ctx, client, s.Group)
	if err != nil {
		return explain(client, err)
	}
	d.setResult(out)
	_, err = terminal.Fprintf(d.Stdout, "the upper half is now group %d\n", out.Group)
	return err
}
