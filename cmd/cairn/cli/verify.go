package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

type verifyCmd struct {
	Server      ownSettings `embed:""`
	contextFlag `embed:""`
	Offline     bool `name:"offline" help:"Open the drive directories directly. By default, cairn asks the running server, and opens the directories only if no server runs."`
	Repair      bool `name:"repair" help:"Repair missing and corrupt shards. The server must be running."`
	Sample      int  `name:"sample" placeholder:"N" help:"Also download and check N random packs of up to 17 MiB from each bucket elsewhere."`
	JSON        bool `name:"json" help:"Print the report as JSON, for programs."`
}

// Help is shown under the usage line.
func (verifyCmd) Help() string {
	return `Checks the whole store independently, from the drives and from the metadata. Every version of every object must have all its shards, in the right zones and with the right checksums. Every shard must belong to an object, and every metadata row must be readable from a quorum. The command repairs nothing without --repair. 'cairn status' shows the damage that it found until it is repaired.

Use the server's own flags or configuration file, so that the command finds the drives.

` +
		"The backup and remote tiers are checked from the provider's listings. --sample also reads some of their data, " +
		"and needs the running server.\n\n" +
		"Exit codes: 0 everything was checked, and any problems were repaired with --repair; 1 failure; 2 invalid flags or configuration; " +
		"3 problems were found or something was not checked, listed one per line."
}

// Run is called by kong.
func (v *verifyCmd) Run(ctx context.Context, d Deps) error {
	cfg := v.Server.Config
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	if v.Repair && v.Offline {
		return usage(errors.New("--repair needs the running server: remove --offline"))
	}
	if v.Sample < 0 {
		return usage(errors.New("--sample is negative: specify how many packs to read, such as 100"))
	}
	if v.Sample > 0 && v.Offline {
		return usage(errors.New("--sample needs the running server: remove --offline"))
	}
	report, err := v.verify(ctx, &cfg, d)
	if err != nil && ctx.Err() != nil {
		return errors.New("the verification was interrupted. Run it again to get a result")
	}
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	if v.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		if err := enc.Encode(report); err != nil {
			return err
		}
	} else {
		show.Report(d.Stdout, &report)
	}
	if !report.Passed() {
		return &codedError{code: ExitProblems}
	}
	return nil
}

func (v *verifyCmd) options() status.VerifyOptions {
	return status.VerifyOptions{Repair: v.Repair, Sample: v.Sample}
}

func (v *verifyCmd) verify(ctx context.Context, cfg *config.Config, d Deps) (status.Report, error) {
	progress := printProgress(d.Stderr, d.Now)
	if d.remote() {
		return v.verifyRemote(ctx, d, progress)
	}
	if v.Offline {
		return d.VerifyOffline(ctx, *cfg, progress)
	}
	client, err := newClient(d, cfg, v.Server.Admin)
	needsServer := v.Repair || v.Sample > 0
	// Without credentials, no server can be asked. A server on these directories would hold their lock.
	if errors.Is(err, fs.ErrNotExist) && !needsServer {
		return d.VerifyOffline(ctx, *cfg, progress)
	}
	if err != nil {
		return status.Report{}, err
	}
	report, err := admin.Verify.Call(ctx, client, v.options(), progress)
	if errors.Is(err, syscall.ECONNREFUSED) && !needsServer {
		terminal.Fprintf(d.Stderr, "no server at %s: opening the drive directories\n", client.Base)
		return d.VerifyOffline(ctx, *cfg, progress)
	}
	if err != nil {
		return report, explain(client, err)
	}
	return report, nil
}

// verifyRemote never falls back to the drives of this machine, which belong to another store.
func (v *verifyCmd) verifyRemote(ctx context.Context, d Deps, progress func(status.Progress)) (status.Report, error) {
	if v.Offline {
		return status.Report{}, usage(errors.New("--offline opens local drives, so it cannot be used with a context: specify --config or --data-dir instead"))
	}
	client, err := d.selected.context.client(d)
	if err != nil {
		return status.Report{}, err
	}
	report, err := admin.Verify.Call(ctx, client, v.options(), progress)
	if err != nil {
		return report, explain(client, err)
	}
	return report, nil
}

// progressEvery is how often people see how far it is.
const progressEvery = 5 * time.Second

func printProgress(w io.Writer, now func() time.Time) func(status.Progress) {
	last := now()
	return func(p status.Progress) {
		if t := now(); t.Sub(last) >= progressEvery {
			last = t
			terminal.Fprintf(w, "verify: %s\n", p.String())
		}
	}
}
