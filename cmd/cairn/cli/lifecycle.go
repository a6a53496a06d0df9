package cli

import (
	"context"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type lifecycleCmd struct {
	Status   lifecycleStatusCmd   `cmd:"" effect:"reads" help:"Show completed and due lifecycle actions, and delays."`
	Simulate lifecycleSimulateCmd `cmd:"" effect:"reads" help:"Show what lifecycle rules would do to a bucket at a given time, without changing anything."`
}

type lifecycleStatusCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (lifecycleStatusCmd) Help() string {
	return `Connects to the server's admin address with the root credentials. Any node reports for the whole store. Each node applies the rules to the metadata ranges that it leads. Rules without completed or due actions since the start are not listed.`
}

// Run is called by kong.
func (s *lifecycleStatusCmd) Run(ctx context.Context, d Deps) error {
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all, err := admin.GetLifecycle.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if s.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(all)
	}
	show.Lifecycle(d.Stdout, all, d.Now())
	return nil
}
