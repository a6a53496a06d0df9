package cli

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"cairn/cmd/cairn/apply"
	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
)

type applyCmd struct {
	Flags   s3Flags       `embed:""`
	Path    string        `arg:"" name:"file" help:"The file (YAML or JSON), or - for the standard input."`
	Plan    bool          `name:"plan" help:"Only show the differences. The exit code is 3 if there are any."`
	Prune   bool          `name:"prune" help:"Disable missing users that came from a file without a name, even if cairn is not sure that it was this file."` //nolint:lll // a tag cannot be wrapped
	Timeout time.Duration `name:"timeout" placeholder:"DURATION" help:"How long to try again while the store is unreachable or not ready."`
	JSON    bool          `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (applyCmd) Help() string {
	return `Checks the whole file, and then changes what differs. Settings that the file omits stay as they are. ` +
		`It disables the users that you have removed from the file, and never deletes a bucket, an object or a user. ` +
		`docs/guides/apply.md describes the file.

  cairn export > store.yaml
  cairn apply store.yaml --plan
  cairn apply store.yaml`
}

// Run is called by kong.
func (a *applyCmd) Run(ctx context.Context, d Deps) error {
	file, err := readStoreFile(a.Path)
	if err != nil {
		return usage(err)
	}
	var first *apply.Plan
	end, endIfBusy := d.Now().Add(a.Timeout), d.Now().Add(3*admin.ApplyLeaseTerm) // outlasts a run that was killed
	err = retry.Do(ctx, retry.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}, func(int) (bool, error) {
		err := a.attempt(ctx, d, file, &first)
		again := err != nil && mayPass(err) && d.Now().Before(end)
		if errors.Is(err, apply.ErrBusy) {
			first, again = nil, again || d.Now().Before(endIfBusy) // the next plan can have other changes
		}
		if again {
			terminal.Fprintf(d.Stderr, "trying again: %v\n", err)
		}
		return again, err
	})
	if _, invalid := errors.AsType[*apply.InvalidError](err); invalid {
		return usage(err)
	} else if err != nil {
		return err
	}
	changes := first.Changes
	switch {
	case a.JSON:
		err = printJSON(d.Stdout, map[string]any{"changes": changes, "applied": !a.Plan})
	case len(changes) == 0 && len(first.Unlisted) > 0:
		terminal.Fprintln(d.Stdout, "No changes.")
	case len(changes) == 0:
		terminal.Fprintln(d.Stdout, "No changes: the store matches the file.")
	case a.Plan:
		terminal.Fprintf(d.Stdout, "Found %s. Nothing was changed.\n", count(len(changes), "difference"))
	default:
		terminal.Fprintf(d.Stdout, "Applied %s.\n", count(len(changes), "change"))
	}
	if len(first.Unlisted) > 0 {
		terminal.Fprintf(d.Stderr, "note: these users are not in the file, and keep their access until you run 'cairn user disable NAME': %s\n",
			strings.Join(first.Unlisted, ", "))
	}
	if err == nil && a.Plan && len(changes) > 0 {
		return &codedError{code: ExitProblems}
	}
	if err != nil || a.Plan {
		return err
	}
	err = a.Flags.awaitSecondary(ctx, d) // even a new policy can take access away, with a Deny
	if err != nil && len(changes) == 0 { // this run is harmless, but it may repeat one that has failed
		terminal.Fprintf(d.Stderr, "warning: if an earlier run has taken access away, %v\n", err)
		return nil
	}
	return err
}

// attempt sets the first plan, and prints its changes. Those of later plans are their remainder.
func (a *applyCmd) attempt(ctx context.Context, d Deps, file *apply.File, first **apply.Plan) error {
	store, err := a.Flags.store(ctx, d)
	if err != nil {
		return err
	}
	plan, err := apply.NewPlan(ctx, store, file, a.Prune)
	if err != nil {
		return explainStore(store, err)
	}
	if *first == nil {
		for _, warning := range plan.Warnings {
			terminal.Fprintf(d.Stderr, "warning: %s\n", warning)
		}
		if *first = plan; !a.JSON {
			for _, c := range plan.Changes {
				terminal.Fprintln(d.Stdout, terminal.Join(c.Lines(), "\n"))
			}
		}
	}
	if a.Plan {
		return nil
	}
	return plan.Run(ctx)
}

// store returns the clients of apply and export. They show the progress every few seconds.
func (f *s3Flags) store(ctx context.Context, d Deps) (s apply.Store, err error) {
	if s.Admin, err = f.client(d); err == nil {
		s.S3, err = f.s3(ctx, d)
	}
	shown := d.Now()
	s.Progress = func(text string) {
		if now := d.Now(); now.Sub(shown) >= 2*time.Second {
			shown = now
			terminal.Fprintln(d.Stderr, text)
		}
	}
	return s, err
}

// explainStore adds advice to the errors of the admin API.
func explainStore(s apply.Store, err error) error {
	_, refused := errors.AsType[*admin.RefusedError](err)
	if _, unreachable := errors.AsType[*url.Error](err); refused || unreachable {
		return explain(s.Admin, err)
	}
	return err
}

// mayPass reports whether an error of apply can end without a change of the file or the command. A conflict can: it
// means that another run was faster.
func mayPass(err error) bool {
	_, invalid := errors.AsType[*apply.InvalidError](err)
	_, badFlag := errors.AsType[*codedError](err)
	status := 0
	if e := client.AsError(err); e != nil {
		status = e.Status
	} else if e, ok := errors.AsType[*admin.RefusedError](err); ok {
		status = e.Status
	}
	return !invalid && !badFlag && !errors.Is(err, apply.ErrReadOnly) && status != http.StatusBadRequest && status != http.StatusForbidden
}

func readStoreFile(path string) (_ *apply.File, err error) {
	in := os.Stdin
	if path != "-" {
		if in, err = os.Open(path); err != nil {
			return nil, err
		}
		defer in.Close()
	}
	data, err := io.ReadAll(io.LimitReader(in, textfile.BytesMax+1))
	if err != nil {
		return nil, err
	}
	return apply.Parse(path, data)
}

type exportCmd struct {
	Flags  s3Flags `embed:""`
	Schema bool    `name:"schema" help:"Print the JSON Schema of the file instead, for editors. This needs no store."`
	JSON   bool    `name:"json" help:"Print JSON instead of YAML."`
}

// Help is shown under the usage line.
func (exportCmd) Help() string {
	return `Prints the buckets, users, groups, roles, policies, event targets and limits of the root account. ` +
		`The file has no objects, and names a variable in place of each secret. The URL of a webhook counts as a secret.` +
		"\n\nThe file is for 'cairn apply', and not for 'cairn import', which copies objects from another store."
}

// Run is called by kong.
func (e *exportCmd) Run(ctx context.Context, d Deps) error {
	if e.Schema {
		return printJSON(d.Stdout, apply.Schema())
	}
	store, err := e.Flags.store(ctx, d)
	if err != nil {
		return err
	}
	file, err := apply.Export(ctx, store)
	if err != nil {
		return explainStore(store, err)
	}
	for _, note := range append(file.Notes, offsiteNotes(ctx, store.Admin)...) {
		terminal.Fprintln(d.Stderr, note)
	}
	if e.JSON {
		return printJSON(d.Stdout, file.Value())
	}
	_, err = terminal.Fprintf(d.Stdout, "%s", terminal.Join(strings.Split(file.YAML(), "\n"), "\n"))
	return err
}
