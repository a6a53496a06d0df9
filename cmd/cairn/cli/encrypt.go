package cli

import (
	"context"
	"errors"
	"fmt"

	"cairn/server/admin"
	"cairn/storage/base/terminal"
)

type encryptCmd struct {
	Start  encryptStartCmd  `cmd:"" effect:"changes" help:"Encrypt all unencrypted objects of a bucket."`
	Stop   encryptStopCmd   `cmd:"" effect:"changes" help:"Stop encrypting existing objects."`
	Status encryptStatusCmd `cmd:"" effect:"reads" help:"Show the progress."`
}

// encryptWhat is which buckets are meant.
type encryptWhat struct {
	Flags  adminFlags `embed:""`
	Bucket string     `arg:"" optional:"" name:"bucket" help:"The bucket, unless you use --all."`
	All    bool       `name:"all" help:"All existing buckets."`
}

func (w *encryptWhat) set(ctx context.Context, d Deps, off bool, told string) error {
	if w.All == (w.Bucket != "") {
		return usage(errors.New("name one bucket, or all with --all"))
	}
	client, err := w.Flags.client(d)
	if err != nil {
		return err
	}
	out, err := admin.EncryptBuckets.Call(ctx, client, admin.EncryptRequest{Bucket: w.Bucket, Off: off})
	if err != nil {
		return explain(client, err)
	}
	d.setResult(out)
	_, err = terminal.Fprintf(d.Stdout, told+"\n", out.Buckets)
	return err
}

type encryptStartCmd struct {
	encryptWhat `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (encryptStartCmd) Help() string {
	return `Rewrites objects in the background, encrypted with keys of the store (SSE-S3). Clients can read and write them meanwhile. New objects are encrypted as well; if the bucket already has an encryption configuration, that one applies. The work continues after a restart. 'cairn encrypt status' shows the progress.`
}

// Run is called by kong.
func (e *encryptStartCmd) Run(ctx context.Context, d Deps) error {
	return e.set(ctx, d, false, "started to encrypt the existing objects; buckets: %d; 'cairn encrypt status' shows the progress")
}

type encryptStopCmd struct {
	encryptWhat `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (encryptStopCmd) Help() string {
	return `Encrypted objects stay encrypted, and new objects are still encrypted.`
}

// Run is called by kong.
func (e *encryptStopCmd) Run(ctx context.Context, d Deps) error {
	return e.set(ctx, d, true, "stopped encrypting existing objects; buckets: %d")
}

type encryptStatusCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (encryptStatusCmd) Help() string {
	return `A bucket is complete when the drives have none of its objects in clear text. Until then, this shows what ` +
		`is left, and how to remove it. Any node reports for the whole store. The figures count from the last start of the nodes.`
}

// Run is called by kong.
func (s *encryptStatusCmd) Run(ctx context.Context, d Deps) error {
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all, err := admin.GetEncryption.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if s.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(all)
	}
	if len(all) == 0 {
		_, err = fmt.Fprintln(d.Stdout, "no bucket is being encrypted: to start with one, run 'cairn encrypt start BUCKET'")
		return err
	}
	for i := range all {
		if _, err := terminal.Fprintln(d.Stdout, all[i].String()); err != nil {
			return err
		}
		for _, left := range all[i].Left {
			terminal.Fprintf(d.Stdout, "  - %s\n", left)
		}
	}
	return nil
}
