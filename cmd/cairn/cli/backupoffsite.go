package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
)

type backupStartCmd struct {
	Flags      adminFlags `embed:""`
	Location   string     `arg:"" optional:"" name:"site/bucket" help:"The bucket, or SITE/BUCKET/PREFIX. By default, the present one."`
	Every      string     `name:"every" placeholder:"DURATION" help:"The interval of the rounds, such as 6h. At first, it is 1d."`
	Keep       string     `name:"keep" placeholder:"DAYS" help:"How long a round stays after the next one. At first, it is 30 days."`
	Limit      string     `name:"bandwidth" placeholder:"RATE" help:"The most that the store sends to the site, such as 10MB/s. 0: no limit."`
	Passphrase string     `name:"passphrase" placeholder:"@FILE|-|env:VAR" help:"Where to read a passphrase. By default, cairn generates one."`
	Without    string     `name:"without" placeholder:"CLASSES" help:"Classes not to copy from their tiers, such as GLACIER, or none."`
	Plan       bool       `name:"plan" help:"Only show the settings, and what the next round would download from tiers."`
	Wait       bool       `name:"wait" help:"Wait until the round is finished, and show its progress."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (backupStartCmd) Help() string {
	return `The store saves itself in the bucket, now and from then on: all buckets with their versions and settings, users and ` +
		`keys. That includes the data of tiers. Each round uploads only new data, and the provider sees only ciphertext. ` +
		`cairn creates the bucket if it is missing.

The first start shows a passphrase. The bucket and the passphrase are enough for 'cairn restore store', and give access to ` +
		`everything in the store. A later start keeps the settings that it does not name, and begins a round. With --passphrase, it ` +
		`adds another passphrase.

  cairn site add cloud --kind s3 --endpoint https://s3.example.com --access-key KEY --secret-key-file cloud.secret
  cairn backup start cloud/acme-backup --wait

With --wait, the exit code is 3 if the round is finished, but lacks data.`
}

func (b *backupStartCmd) spec() (*admin.BackupSpec, error) {
	spec := &admin.BackupSpec{Location: b.Location, Plan: b.Plan}
	if strings.EqualFold(b.Without, "none") {
		spec.Without = &[]string{}
	} else if b.Without != "" {
		spec.Without = new(strings.Fields(strings.ReplaceAll(b.Without, ",", " ")))
	}
	if b.Every != "" {
		every, ok := parseSpan(b.Every)
		if !ok {
			return nil, usage(fmt.Errorf("--every is %q: use a duration, such as 6h or 1d", b.Every))
		}
		spec.EverySeconds = new(every.Seconds())
	}
	if b.Keep != "" {
		days, err := strconv.Atoi(strings.TrimSuffix(b.Keep, "d"))
		if err != nil {
			return nil, usage(fmt.Errorf("--keep is %q: use a number of days, such as 30", b.Keep))
		}
		spec.KeepDays = &days
	}
	if b.Limit != "" {
		limit, err := parseBandwidth(b.Limit)
		if err != nil {
			return nil, usage(err)
		}
		spec.BytesPerSecond = &limit
	}
	var err error
	if b.Passphrase != "" {
		spec.Passphrase, err = givenPassphrase(b.Passphrase)
	}
	return spec, err
}

// backupResult is the result in the output of backup start --json.
type backupResult struct {
	Passphrase string               `json:"passphrase,omitempty"`
	Bucket     status.OffsiteBucket `json:"bucket"`
	Plan       status.BackupPlan    `json:"plan"`
}

// Run is called by kong.
func (b *backupStartCmd) Run(ctx context.Context, d Deps) error {
	spec, err := b.spec()
	if err != nil {
		return err
	}
	client, err := b.Flags.client(d)
	if err != nil {
		return err
	}
	started, err := startBackup(ctx, d, client, spec)
	if err != nil {
		return explainBackup(client, err)
	}
	result := &backupResult{started.Passphrase, started.Bucket, started.Plan}
	d.setResult(result)
	if b.Plan {
		show.BackupPlan(d.Stdout, &started.Bucket, &started.Plan, started.Replaces)
		return nil
	}
	show.BackupSettings(d.Stdout, &started.Bucket, &started.Plan, started.Replaces)
	show.BackupPassphrase(d.Stdout, &started.Bucket, started.Passphrase, spec.Passphrase != "")
	switch {
	case started.Bucket.Held && !b.Wait:
		terminal.Fprintln(d.Stdout, "No round begins until you run 'cairn confirm', because the store was restored or recovered.")
	case !b.Wait:
		terminal.Fprintln(d.Stdout, "A round begins now: 'cairn status' shows its progress.")
	default:
		return awaitRound(ctx, d, client, &result.Bucket)
	}
	return nil
}

// startBackup says that it is still waiting for a plan, which reads all metadata of the store.
func startBackup(ctx context.Context, d Deps, client *admin.Client, spec *admin.BackupSpec) (admin.BackupStarted, error) {
	waiting, stop := context.WithCancel(ctx)
	var progress sync.WaitGroup
	defer progress.Wait()
	defer stop()
	progress.Go(func() {
		for waited := progressEvery; spec.Plan && retry.Sleep(waiting, progressEvery); waited += progressEvery {
			terminal.Fprintf(d.Stderr, "backup: comparing the store with the last round (%s)\n", status.Span(waited))
		}
	})
	return admin.StartBackup.Call(ctx, client, spec)
}

// awaitRound updates b until the round that it has requested is finished, or has failed.
func awaitRound(ctx context.Context, d Deps, client *admin.Client, b *status.OffsiteBucket) error {
	const pauseMin, pauseMax = 50 * time.Millisecond, time.Second
	request, shown := b.Requested, d.Now()
	for polls := 1; b.Served < request || b.Backup == nil; polls++ {
		switch {
		case b.Held:
			return errors.New("the store was restored or recovered, so the round waits: see 'cairn confirm --plan'")
		case b.RoundFailure != nil && !b.RoundFailure.At.IsZero():
			return fmt.Errorf("the round has failed, and cairn will try again: %s", b.RoundFailure.Why)
		case b.Running != nil && d.Now().Sub(shown) >= progressEvery:
			shown = d.Now()
			terminal.Fprintf(d.Stderr, "backup: %s\n", b.Running.String())
		}
		retry.Sleep(ctx, retry.Delay(pauseMin, pauseMax, polls))
		all, err := pollBackup(ctx, client)
		if err != nil {
			return fmt.Errorf("the backup continues, and 'cairn status' shows its progress, but this command cannot wait: %w", err)
		}
		i := slices.IndexFunc(all, func(o status.OffsiteBucket) bool { return o.Location == b.Location && o.Schedule != nil })
		if i < 0 {
			return errors.New("another command has stopped the backup, or has chosen another bucket")
		}
		*b = all[i]
	}
	show.FinishedRound(d.Stdout, b.Backup)
	show.BackupRisks(d.Stdout, b)
	if b.Backup.Lacks() != "" {
		return &codedError{code: ExitProblems}
	}
	return nil
}

// pollBackup outlasts an election.
func pollBackup(ctx context.Context, client *admin.Client) ([]status.OffsiteBucket, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for {
		all, err := admin.GetBackup.Call(ctx, client, admin.None{})
		if err == nil {
			return all, nil
		}
		refused, ok := errors.AsType[*admin.RefusedError](err)
		if !ok || refused.Status != http.StatusServiceUnavailable || !retry.Sleep(ctx, time.Second) {
			return nil, explain(client, err)
		}
	}
}

// explainBackup is explain, with the exit code of a wrong argument.
func explainBackup(client *admin.Client, err error) error {
	if refused, ok := errors.AsType[*admin.RefusedError](err); ok && refused.Status == http.StatusBadRequest {
		return usage(errors.New(refused.Text))
	}
	return explain(client, err)
}

type backupStopCmd struct {
	Flags adminFlags `embed:""`

	messageFlag `embed:""`
}

// Run is called by kong.
func (b *backupStopCmd) Run(ctx context.Context, d Deps) error {
	return b.Flags.withClient(ctx, d, func(ctx context.Context, client *admin.Client) error {
		stopped, err := admin.StopBackup.Call(ctx, client, admin.None{})
		switch {
		case err != nil:
			return err
		case stopped.Location == "":
			terminal.Fprintln(d.Stdout, "the store has no backup to stop")
		default:
			terminal.Fprintf(d.Stdout, "stopped the backup: its rounds stay in %s, and 'cairn backup start %[1]s' continues it\n", stopped.Location)
		}
		return nil
	})
}

type backupListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (backupListCmd) Help() string {
	return `The server asks the provider for the rounds that can be restored, and opens the latest 50. The name of a round begins ` +
		`with its writer, which is the store that has written it.`
}

// Run is called by kong.
func (b *backupListCmd) Run(ctx context.Context, d Deps) error {
	client, err := b.Flags.client(d)
	if err != nil {
		return err
	}
	all, err := admin.ListRounds.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	var failures []error
	if b.JSON {
		failures = append(failures, printJSON(d.Stdout, all))
	} else {
		show.Rounds(d.Stdout, all)
	}
	for _, list := range all {
		if list.Error != "" {
			failures = append(failures, fmt.Errorf("cannot list the rounds: %s", list.Error))
		}
	}
	return errors.Join(failures...)
}

type backupForgetCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Writer  string     `arg:"" name:"writer" help:"The other writer, as shown by 'cairn backup list'."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (backupForgetCmd) Help() string {
	return `The last round of each store that has written to a bucket stays forever, with its data. That includes the original of ` +
		`a restored store. Use this command when that store is gone for certain, to free the space after the retention.`
}

func (b *backupForgetCmd) removal() string {
	return fmt.Sprintf("This permanently deletes all rounds of writer %s after their retention, with the data that only they name. "+
		"If that store still exists, it loses the data that it has in the bucket.", b.Writer)
}

// Run is called by kong.
func (b *backupForgetCmd) Run(ctx context.Context, d Deps) error {
	client, err := b.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.ForgetWriter.Call(ctx, client, b.Writer); err != nil {
		return explainBackup(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "forgot writer %s: cairn deletes its rounds after their retention\n", b.Writer)
	return err
}
