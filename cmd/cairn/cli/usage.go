package cli

import (
	"context"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

type usageCmd struct {
	Flags  adminFlags `embed:""`
	Bucket string     `arg:"" optional:"" name:"bucket" help:"Only this bucket."`
	JSON   bool       `name:"json" xor:"format" lines:"" help:"Print JSON, for programs: a line for each bucket and the totals, or one report."`

	Month   string `placeholder:"MONTH" help:"Report stored bytes, requests and traffic of a month: 2026-12, december, this or last."`
	By      string `placeholder:"WHAT" help:"List the report by bucket (the default), account or day."`
	Account string `placeholder:"NAME" help:"Report only this account."`
	CSV     bool   `name:"csv" xor:"format" help:"Print the report as CSV, for spreadsheets."`
}

// Help is shown under the usage line.
func (usageCmd) Help() string {
	return `Connects to the server's admin address with the root credentials. Any node reports for the whole store. Buckets are sorted by creation time.

This is fast even for large stores, because cairn keeps counters. Bytes on drives include parity and compression.
Saved bytes compare them with STANDARD. A ~ marks figures that include an estimate.

Early GiB-days count data that was deleted, overwritten or moved before its minimum storage duration.
Restored bytes were retrieved from archive classes. Both are counted from the creation of the bucket.

With --month, --by, --account or --csv, the command prints the report of a month instead, by default of the current one.`
}

// Run is called by kong.
func (u *usageCmd) Run(ctx context.Context, d Deps) error {
	client, err := u.Flags.client(d)
	if err != nil {
		return err
	}
	if u.Month != "" || u.By != "" || u.Account != "" || u.CSV {
		return u.printReport(ctx, d, client)
	}
	if u.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		total, err := admin.GetUsage.Call(ctx, client, u.Bucket, func(b *status.BucketUsage) error {
			return enc.Encode(map[string]any{"bucket": b})
		})
		if err != nil {
			return explain(client, err)
		}
		return enc.Encode(map[string]any{"total": &total})
	}
	begun := false
	total, err := admin.GetUsage.Call(ctx, client, u.Bucket, func(b *status.BucketUsage) error {
		if !begun {
			begun = true
			show.UsageHeader(d.Stdout)
		}
		show.BucketUsage(d.Stdout, b)
		return nil
	})
	if err != nil {
		return explain(client, err)
	}
	if u.Bucket == "" {
		show.UsageTotal(d.Stdout, &total)
	}
	show.UsageEstimates(d.Stdout, &total)
	return nil
}

func (u *usageCmd) printReport(ctx context.Context, d Deps, client *admin.Client) error {
	report, err := admin.GetUsageReport.Call(ctx, client, status.UsageQuery{Month: u.Month, By: u.By, Account: u.Account, Bucket: u.Bucket})
	notes := d.Stdout
	switch {
	case err != nil:
		return explain(client, err)
	case u.JSON:
		return terminal.NewEncoder(d.Stdout).Encode(report)
	case u.CSV:
		notes, err = d.Stderr, report.WriteCSV(d.Stdout)
	default:
		show.UsageReport(d.Stdout, report)
	}
	for _, note := range report.Notes {
		terminal.Fprintf(notes, "\n%s\n", note)
	}
	return err
}
