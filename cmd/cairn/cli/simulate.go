package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
)

type lifecycleSimulateCmd struct {
	Flags       adminFlags `embed:""`
	Bucket      string     `arg:"" name:"bucket" help:"The bucket to check."`
	At          string     `name:"at" placeholder:"TIME" help:"The simulated time, such as 2027-01-01 or '2027-01-01 12:00 +01:00' (default: now)."` //nolint:lll // a tag cannot be wrapped
	Rules       string     `name:"rules" placeholder:"FILE" help:"File with rules to test instead of the bucket's own (- for the standard input): XML or JSON, as used by S3 and 'aws s3api'."`
	MinimumSize string     `name:"transition-default-minimum-object-size" placeholder:"NAME" help:"With --rules: all_storage_classes_128K (the default) or varies_by_storage_class, as in aws-cli."`
	Examples    int        `name:"examples" default:"3" placeholder:"N" help:"Number of example keys for each action of a rule (default 3)."`
	JSON        bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (lifecycleSimulateCmd) Help() string {
	return `Shows what lifecycle rules would do with the current objects at a given time. For each rule, it lists expired and moved objects, their costs, and examples. It uses the same code as the server, and changes nothing.

It simulates a single pass. Consequences of that pass, such as the removal of a delete marker after its last version expired, appear in a simulation for a later time. Bytes on drives are estimated from the storage classes. Early GiB-days count data that leaves its storage class before the minimum storage duration.`
}

// Run is called by kong.
func (s *lifecycleSimulateCmd) Run(ctx context.Context, d Deps) error {
	q := admin.SimulateQuery{Bucket: s.Bucket, Examples: s.Examples, MinimumSize: s.MinimumSize, At: d.Now()}
	switch {
	case s.Examples < 0 || s.Examples > admin.ExamplesMax:
		return usage(fmt.Errorf("--examples is %d: use a number up to %d", s.Examples, admin.ExamplesMax))
	case s.MinimumSize != "" && s.Rules == "":
		return usage(errors.New("--transition-default-minimum-object-size goes with --rules: the bucket's own rules have theirs"))
	}
	var err error
	if s.At != "" {
		if q.At, err = d.readTime("--at", s.At, timeRules{future: true}); err != nil {
			return err
		}
	}
	if s.Rules != "" {
		if q.Rules, err = readRules(s.Rules); err != nil {
			return err
		}
	}
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	last := d.Now()
	report, err := admin.SimulateLifecycle.Call(ctx, client, q, func(p status.SimulationProgress) {
		if t := d.Now(); t.Sub(last) >= progressEvery {
			last = t
			terminal.Fprintf(d.Stderr, "simulate: %d rows\n", p.Rows)
		}
	})
	if err != nil {
		return explain(client, err)
	}
	if s.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(report)
	}
	show.Simulation(d.Stdout, &report)
	return nil
}

// readRules reads a file of rules, or the standard input.
func readRules(name string) ([]byte, error) {
	in := os.Stdin
	if name == "-" {
		name = "the standard input"
	} else {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	doc, err := io.ReadAll(io.LimitReader(in, admin.RulesBytesMax+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("the rules: %w", err)
	case len(doc) > admin.RulesBytesMax:
		return nil, fmt.Errorf("the rules in %s are longer than %s", name, status.Bytes(admin.RulesBytesMax))
	}
	text, err := textfile.Decode(doc)
	switch {
	case err != nil:
		return nil, fmt.Errorf("the rules in %s: %w", name, err)
	case strings.TrimSpace(text) == "":
		return nil, fmt.Errorf("there are no rules in %s", name)
	}
	return []byte(text), nil
}
