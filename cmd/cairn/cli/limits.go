package cli

import (
	"context"
	"io"

	"cairn/s3api/rules/limit"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

type limitsCmd struct {
	List   limitsListCmd   `cmd:"" default:"withargs" effect:"reads" help:"Show quotas and rate limits, and how full the quotas are."`
	Set    limitsSetCmd    `cmd:"" effect:"changes" help:"Set limits of a bucket, account, user or role."`
	Delete limitsDeleteCmd `cmd:"" effect:"changes" help:"Delete all limits of a bucket, account, user or role."`
}

type limitsFlags struct {
	Bucket  string `name:"bucket" placeholder:"BUCKET" help:"Select a bucket."`
	Account string `name:"account" placeholder:"ACCOUNT" help:"Select an account, or the account of --user or --role."`
	User    string `name:"user" placeholder:"USER" help:"Select a user, with its sessions and service accounts."`
	Role    string `name:"role" placeholder:"ROLE" help:"Select a role, with all its sessions."`
	JSON    bool   `name:"json" lines:"" help:"Print lines of JSON, for programs."`
}

func (f *limitsFlags) subject() status.LimitSubject {
	return status.LimitSubject{Bucket: f.Bucket, Account: f.Account, User: f.User, Role: f.Role}
}

func (f *limitsFlags) print(w io.Writer, l *status.Limits) error {
	if f.JSON {
		return terminal.NewEncoder(w).Encode(l)
	}
	if l.Kind == "account" {
		terminal.Fprintf(w, "account %s\n", l.Name)
	} else {
		terminal.Fprintf(w, "%s %s (account %s)\n", l.Kind, l.Name, l.Account)
	}
	for _, field := range new(limit.Set).Fields() {
		if l.Limits[field.Name] != 0 {
			terminal.Fprintf(w, "  %-15s %s\n", field.Name, l.Describe(field))
		} else if l.Inherited[field.Name] != 0 {
			terminal.Fprintf(w, "  %-15s %s, the default of the account\n", field.Name, l.Describe(field))
		}
	}
	if len(l.Limits)+len(l.Inherited) == 0 {
		terminal.Fprintf(w, "  no limits of its own\n")
	}
	for _, note := range l.Notes {
		terminal.Fprintf(w, "  %s\n", note)
	}
	return nil
}

func (f *limitsFlags) change(ctx context.Context, d Deps, flags *adminFlags, values map[string]string) error {
	client, err := flags.client(d)
	if err != nil {
		return err
	}
	l, err := admin.SetLimits.Call(ctx, client, admin.LimitsChange{Subject: f.subject(), Values: values})
	if err != nil {
		return explain(client, err)
	}
	return f.print(d.Stdout, l)
}

type limitsListCmd struct {
	Flags adminFlags  `embed:""`
	Of    limitsFlags `embed:""`
}

// Run is called by kong.
func (c *limitsListCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	found := false
	err = admin.ListLimits.Call(ctx, client, c.Of.subject(), func(l *status.Limits) error {
		found = true
		return c.Of.print(d.Stdout, l)
	})
	if err != nil {
		return explain(client, err)
	}
	if !found && !c.Of.JSON {
		terminal.Fprintf(d.Stdout, "No limits are set. See 'cairn limits set --help'.\n")
	}
	return nil
}

type limitsSetCmd struct {
	Flags         adminFlags  `embed:""`
	Of            limitsFlags `embed:""`
	Size          string      `name:"size" placeholder:"SIZE" help:"The quota of bytes, including old versions, history and incomplete uploads."`
	Objects       string      `name:"objects" placeholder:"N" help:"The quota of objects, including old versions, delete markers and incomplete uploads."`
	Buckets       string      `name:"buckets" placeholder:"N" help:"The maximum number of buckets of an account."`
	BucketSize    string      `name:"bucket-size" placeholder:"SIZE" help:"The default of --size for the buckets of an account."`
	BucketObjects string      `name:"bucket-objects" placeholder:"N" help:"The default of --objects for the buckets of an account."`
	ReadRequests  string      `name:"read-requests" placeholder:"N" help:"Read requests per second."`
	WriteRequests string      `name:"write-requests" placeholder:"N" help:"Write requests per second."`
	ReadBytes     string      `name:"read-bytes" placeholder:"SIZE" help:"Downloaded bytes per second."`
	WriteBytes    string      `name:"write-bytes" placeholder:"SIZE" help:"Uploaded bytes per second."`
}

// Help is shown under the usage line.
func (limitsSetCmd) Help() string {
	return `Changes only the limits that you specify. The value none removes one. TB is a power of 1000, and T and TiB are powers of 1024.

  cairn limits set --bucket photos --size 1TB
  cairn limits set --bucket photos --size none --read-requests 500`
}

// Run is called by kong.
func (c *limitsSetCmd) Run(ctx context.Context, d Deps) error {
	return c.Of.change(ctx, d, &c.Flags, map[string]string{
		"size": c.Size, "objects": c.Objects, "buckets": c.Buckets, "bucket-size": c.BucketSize, "bucket-objects": c.BucketObjects,
		"read-requests": c.ReadRequests, "write-requests": c.WriteRequests, "read-bytes": c.ReadBytes, "write-bytes": c.WriteBytes,
	})
}

type limitsDeleteCmd struct {
	Flags adminFlags  `embed:""`
	Of    limitsFlags `embed:""`
}

// Run is called by kong.
func (c *limitsDeleteCmd) Run(ctx context.Context, d Deps) error {
	values := map[string]string{}
	for _, f := range new(limit.Set).Fields() {
		values[f.Name] = "none"
	}
	return c.Of.change(ctx, d, &c.Flags, values)
}
