package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"cairn/server/admin"
	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
)

type importCmd struct {
	Plan     importPlanCmd     `cmd:"" effect:"reads" help:"Count what an import would bring, and list what it cannot."`
	Start    importStartCmd    `cmd:"" effect:"changes" help:"Import users, buckets and objects from another S3 store."`
	Status   importStatusCmd   `cmd:"" effect:"reads" help:"Show the progress of the import."`
	Switched importSwitchedCmd `cmd:"" effect:"removes" help:"Declare that all clients use cairn, and send new writes to the old store."`
	Compare  importCompareCmd  `cmd:"" effect:"reads" help:"Compare both stores without changing them."`
	Finish   importFinishCmd   `cmd:"" effect:"removes" help:"Copy the rest, compare both stores, and end the import."`
	Report   importReportCmd   `cmd:"" effect:"reads" help:"Show how the imported objects were verified."`
	Cancel   importCancelCmd   `cmd:"" effect:"removes" help:"End the import without copying the rest."`
}

// writeBackEffect is what an operator chooses with 'cairn import switched'. Each text that names it supplies the subject.
const writeBackEffect = "sends all that clients have written in cairn to the old store, where it overwrites objects and tags " +
	"with the same keys"

// oldStoreFlags describe an import.
type oldStoreFlags struct {
	Endpoint    string   `name:"endpoint" required:"" placeholder:"URL" help:"The old store's S3 address, such as https://minio.example.com:9000."`
	AccessKey   string   `name:"access-key" required:"" placeholder:"KEY" help:"The old store's root access key."`
	SecretFile  string   `name:"secret-key-file" required:"" placeholder:"FILE" help:"A text file with its secret key, or - for the standard input."`
	TokenFile   string   `name:"session-token-file" placeholder:"FILE" help:"A text file with the session token of temporary credentials."`
	Buckets     []string `name:"bucket" placeholder:"BUCKET" help:"Import only this bucket. Can be repeated. By default, all buckets."`
	NoUsers     bool     `name:"no-users" help:"Do not import users, groups, policies and access keys."`
	NoWriteBack bool     `name:"no-write-back" help:"Never send new writes to the old store. If you go back to it, they are missing there."`
	CA          string   `name:"ca" placeholder:"FILE" help:"The certificate (PEM) of the authority that signed the old store's certificate. By default, the system's authorities."` //nolint:lll // a tag cannot be wrapped
	Region      string   `name:"region" placeholder:"REGION" help:"The old store's region (default us-east-1)."`
	NoTLS       bool     `name:"no-tls" help:"Allow an http:// endpoint. Anyone on the network can then read the objects and the users' secret keys."`
	VirtualHost bool     `name:"virtual-host" help:"Put the bucket into the host name instead of the path."`
	Limit       string   `name:"bandwidth" placeholder:"RATE" help:"The most bandwidth that the import uses, such as 100MB/s. By default, there is no limit."` //nolint:lll // a tag cannot be wrapped
}

func (f *oldStoreFlags) options() (*importer.Options, error) {
	spec, err := (&siteAddCmd{AccessKey: f.AccessKey, SecretFile: f.SecretFile, TokenFile: f.TokenFile, CA: f.CA, Limit: f.Limit}).spec()
	if err != nil {
		return nil, usage(err)
	}
	return &importer.Options{
		Site:      site.Site{Endpoint: f.Endpoint, Region: f.Region, AccessKey: spec.AccessKey, CA: spec.CA, Plaintext: f.NoTLS, VirtualHost: f.VirtualHost, BytesPerSecond: spec.BytesPerSecond},
		SecretKey: spec.SecretKey, SessionToken: spec.SessionToken, Buckets: f.Buckets, NoUsers: f.NoUsers, NoWriteBack: f.NoWriteBack,
	}, nil
}

// explainImport is explainEvents, but options that the server rejects are an error of usage.
func explainImport(c *admin.Client, err error) error {
	if refused, is := errors.AsType[*admin.RefusedError](err); is && refused.Status == http.StatusBadRequest {
		return usage(errors.New(refused.Text))
	}
	return explain(c, err)
}

func problemsCode(p *importer.Problems) error {
	if len(p.ByKind) == 0 {
		return nil
	}
	return &codedError{code: ExitProblems}
}

type importPlanCmd struct {
	Flags adminFlags    `embed:""`
	Old   oldStoreFlags `embed:""`
	JSON  bool          `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (importPlanCmd) Help() string {
	return `The server lists all objects, users and bucket settings of the old store. It changes neither store.

  cairn import plan --endpoint https://minio.example.com:9000 --access-key KEY --secret-key-file minio.secret

The exit code is 3 if some buckets or objects cannot be imported.`
}

// Run is called by kong.
func (p *importPlanCmd) Run(ctx context.Context, d Deps) error {
	o, err := p.Old.options()
	if err != nil {
		return err
	}
	client, err := p.Flags.client(d)
	if err != nil {
		return err
	}
	plan, err := admin.PlanImport.Call(ctx, client, *o, listingProgress(d))
	if err != nil {
		return explainImport(client, err)
	}
	if p.JSON {
		err = printJSON(d.Stdout, plan)
	} else {
		printImportPlan(d.Stdout, plan, !o.NoWriteBack)
	}
	return cmp.Or(err, problemsCode(&plan.Problems))
}

// listingProgress returns a function that shows how much of the old store has been listed.
func listingProgress(d Deps) func(importer.Count) {
	shown := time.Now()
	return func(c importer.Count) {
		if time.Since(shown) >= progressEvery {
			shown = time.Now()
			terminal.Fprintf(d.Stderr, "listing the old store: %s so far\n", versions(c))
		}
	}
}

type importCompareCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (importCompareCmd) Help() string {
	return `Makes the comparison of 'cairn import finish' at any time during an import. It changes neither store, nor the import. It lists the old store in three ways, reads single objects, and checks MinIO's own counts.

The exit code is 3 if there are problems. Versions that are not copied yet count as problems.`
}

// Run is called by kong.
func (c *importCompareCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	r, err := admin.CompareImport.Call(ctx, client, admin.None{}, listingProgress(d))
	if err != nil {
		return explainImport(client, err)
	}
	if c.JSON {
		err = printJSON(d.Stdout, r)
	} else {
		printImportReport(d.Stdout, r)
	}
	return cmp.Or(err, problemsCode(&r.Problems))
}

// importWait are the flags of commands that wait for the server.
type importWait struct {
	Timeout time.Duration `name:"timeout" placeholder:"DURATION" help:"Stop waiting after this time, and fail. The import continues. By default, there is no limit."`
	JSON    bool          `name:"json" help:"Print JSON, for programs."`
}

// client returns the client for a command, after it has checked the flags.
func (w *importWait) client(d Deps, f *adminFlags, waits bool) (*admin.Client, error) {
	if w.Timeout < 0 || w.Timeout > 0 && !waits {
		return nil, usage(errors.New("--timeout needs a duration like 10m, and a command that waits"))
	}
	return f.client(d)
}

// serverDowntimeMax is how long a command that waits tolerates a server that does not respond, for example while it
// restarts.
const serverDowntimeMax = 2 * time.Minute

// until returns the first status for which done returns true, and shows the progress meanwhile. If waits is false, it
// returns the present status.
func (w *importWait) until(ctx context.Context, d Deps, client *admin.Client, waits bool, done func(*importer.Status) bool) (*importer.Status, error) {
	began := time.Now()
	var seen time.Time // of the last response
	backoff := retry.Backoff{Min: waitPauseMin, Max: waitPauseMax}
	for shown := began; ; {
		short, cancel := context.WithTimeout(ctx, statusTimeout)
		s, err := admin.GetImport.Call(short, client, admin.None{})
		cancel()
		refused, _ := errors.AsType[*admin.RefusedError](err)
		progress := "the server does not respond"
		switch {
		case err == nil && (!waits || done(s)):
			return s, nil
		case err == nil:
			seen, progress = time.Now(), importProgress(s)
		case time.Since(seen) > serverDowntimeMax || refused != nil && refused.Status != http.StatusServiceUnavailable:
			return nil, explainImport(client, err)
		}
		if w.Timeout > 0 && time.Since(began) >= w.Timeout {
			return nil, fmt.Errorf("stopped waiting after %s, but the import continues: %s", w.Timeout, progress)
		}
		if time.Since(shown) >= progressEvery {
			shown = time.Now()
			terminal.Fprintln(d.Stderr, progress)
		}
		if !backoff.Wait(ctx) {
			return nil, errors.New("stopped waiting, but the import continues: see 'cairn import status'")
		}
	}
}

func (w *importWait) print(d Deps, s *importer.Status) error {
	if w.JSON {
		return printJSON(d.Stdout, s)
	}
	printImportStatus(d.Stdout, s)
	return nil
}

// interrupted returns an error if another operator has canceled the import.
func interrupted(s *importer.Status) error {
	if s.Phase == importer.Canceling || s.Phase == importer.Canceled {
		return errors.New("the import was canceled")
	}
	return nil
}

type importStartCmd struct {
	Flags  adminFlags    `embed:""`
	Old    oldStoreFlags `embed:""`
	Reset  bool          `name:"reset-options" help:"If an import is running, use the defaults for the options that you omit, instead of keeping its options."`
	NoWait bool          `name:"no-wait" help:"Return before clients can switch."`
	Wait   importWait    `embed:""`
}

// Help is shown under the usage line.
func (importStartCmd) Help() string {
	return `Creates the users and buckets of the old store, and returns when clients can switch to cairn. ` +
		`cairn then copies the objects in the background, and reads those that it does not have yet from the old store. ` +
		`It changes nothing in the old store until you run 'cairn import switched'. See docs/guides/migration.md.

  cairn import start --endpoint https://minio.example.com:9000 --access-key KEY --secret-key-file minio.secret

Repeat the command to change the credentials, or to import new users. The import keeps the options that you omit, and --bucket adds to its buckets.`
}

// Run is called by kong.
func (c *importStartCmd) Run(ctx context.Context, d Deps) error {
	o, err := c.Old.options()
	if err != nil {
		return err
	}
	client, err := c.Wait.client(d, &c.Flags, !c.NoWait)
	if err != nil {
		return err
	}
	o.ResetOptions = c.Reset
	if err := admin.StartImport.Call(ctx, client, *o); err != nil {
		return explainImport(client, err)
	}
	s, err := c.Wait.until(ctx, d, client, !c.NoWait, func(s *importer.Status) bool { return s.Phase != importer.Preparing })
	if err != nil {
		return err
	}
	return cmp.Or(c.Wait.print(d, s), interrupted(s))
}

type importStatusCmd struct {
	Flags adminFlags `embed:""`
	Until bool       `name:"wait" help:"Wait until everything that the old store has is copied, or has failed."`
	Wait  importWait `embed:""`
}

// Help is shown under the usage line.
func (importStatusCmd) Help() string {
	return `Any node reports for the whole store. With --wait, the exit code is 3 if some buckets or versions could not be copied.`
}

// isCopied reports whether the import has nothing left that it can copy.
func isCopied(s *importer.Status) bool {
	listing := s.Phase == importer.Preparing || slices.ContainsFunc(s.Buckets, func(b importer.BucketStatus) bool {
		return !b.Indexed || s.Switched && b.Shared
	})
	return !listing && s.Left.Versions <= s.Failed
}

// Run is called by kong.
func (c *importStatusCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Wait.client(d, &c.Flags, c.Until)
	if err != nil {
		return err
	}
	s, err := c.Wait.until(ctx, d, client, c.Until, func(s *importer.Status) bool { return s.Phase.Ended() || isCopied(s) })
	if err != nil {
		return err
	}
	switch err := c.Wait.print(d, s); {
	case err != nil || !c.Until:
		return err
	case (s.Failed > 0 || len(s.Skipped) > 0) && !s.Phase.Ended():
		return &codedError{code: ExitProblems}
	}
	return interrupted(s)
}

type importSwitchedCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`

	messageFlag `embed:""`

	startsWriteBack bool // showPlan sets it
}

// showPlan implements planner. The question is the whole plan.
func (c *importSwitchedCmd) showPlan(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, err := admin.GetImport.Call(ctx, client, admin.None{})
	if err != nil {
		return explainImport(client, err)
	}
	c.startsWriteBack = s.Deferred
	return nil
}

func (c *importSwitchedCmd) removal() string {
	if !c.startsWriteBack {
		return ""
	}
	return "This " + writeBackEffect + ". If this is only a rehearsal, first repeat the start of the import with --no-write-back."
}

// Help is shown under the usage line.
func (importSwitchedCmd) Help() string {
	return `Until then, cairn checks the old store for changes before it responds to a request, which makes requests slower. ` +
		`Afterwards, cairn lists the old store once more and stops checking. ` +
		`Later changes there appear only in the report, unless you finish with --merge-late. ` +
		`Only changes of tags and locks have no date: that last listing still follows them.

Unless the import has --no-write-back, the command also starts the write-back, so that you can go back. That ` +
		writeBackEffect + "."
}

// Run is called by kong.
func (c *importSwitchedCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.MarkImportSwitched.Call(ctx, client, admin.None{}); err != nil {
		return explainImport(client, err)
	}
	text := "recorded that all clients have switched: when you no longer need to go back, run 'cairn import finish'"
	if c.startsWriteBack {
		text += ". Until then, cairn " + writeBackEffect
	}
	terminal.Fprintln(d.Stdout, text)
	return nil
}

type importFinishCmd struct {
	yesFlag        `embed:""`
	Flags          adminFlags `embed:""`
	RemoveDeleted  bool       `name:"remove-deleted" help:"Delete the copies of versions that were deleted in the old store after they were copied."`
	MergeLate      bool       `name:"merge-late" help:"Import the writes, delete markers, tags, locks and lifecycle rules that reached the old store after 'cairn import switched'."`
	AllowLoss      bool       `name:"allow-loss" help:"Let newer objects of the old store replace those that cairn had before the import, in buckets without versioning."`
	AcceptProblems bool       `name:"accept-problems" help:"Finish in spite of problems. Versions that could not be copied disappear from cairn."`
	NoWait         bool       `name:"no-wait" help:"Return immediately. 'cairn import status' shows the progress."`
	Wait           importWait `embed:""`
}

// Help is shown under the usage line.
func (importFinishCmd) Help() string {
	return `Waits until everything is copied, compares both stores, and prints the report. Then cairn no longer uses the old store, and applies the imported lifecycle rules.

If the comparison finds problems, the import continues, and the exit code is 3. ` +
		`In any case, the command implies 'cairn import switched', but it does not start the write-back. ` +
		`To see the report first, run 'cairn import compare'.`
}

func (c *importFinishCmd) removal() string {
	text := "This ends the import. New writes no longer reach the old store, and the imported lifecycle rules begin to delete objects."
	if c.RemoveDeleted {
		text += " Versions that were deleted in the old store are permanently deleted in cairn."
	}
	if c.MergeLate {
		text += " Late writes and deletes in the old store replace or hide objects in cairn."
	}
	if c.AllowLoss {
		text += " Newer objects of the old store permanently replace those that cairn had before the import."
	}
	if c.AcceptProblems {
		text += " Versions that could not be copied disappear from cairn, and stay only in the old store."
	}
	return text
}

// Run is called by kong.
func (c *importFinishCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Wait.client(d, &c.Flags, !c.NoWait)
	if err != nil {
		return err
	}
	options := importer.FinishOptions{RemoveDeleted: c.RemoveDeleted, MergeLate: c.MergeLate, AllowLoss: c.AllowLoss, AcceptProblems: c.AcceptProblems}
	if err := admin.FinishImport.Call(ctx, client, options); err != nil {
		return explainImport(client, err)
	}
	s, err := c.Wait.until(ctx, d, client, !c.NoWait, func(s *importer.Status) bool { return s.Phase == importer.Blocked || s.Phase.Ended() })
	if err != nil {
		return err
	}
	if c.NoWait || s.Phase == importer.Canceled {
		return cmp.Or(c.Wait.print(d, s), interrupted(s))
	}
	report, err := showReport(ctx, d, client, c.Wait.JSON)
	if err != nil {
		return err
	}
	if s.Phase == importer.Blocked {
		return &codedError{ExitProblems, errors.New("the import is not finished. " + adviceOn(&report.Problems))}
	}
	switch {
	case c.Wait.JSON:
	case report.LeftOut != "":
		_, err = fmt.Fprintln(d.Stdout, "\nThe import is finished for the buckets in the table. Keep the old store until you have checked that you need no others. Make a new backup with 'cairn backup metadata --output DIR': earlier backups still need the old store.")
	default:
		_, err = fmt.Fprintln(d.Stdout, "\nThe import is finished. cairn no longer uses the old store. Before you turn that off, make a new backup with 'cairn backup metadata --output DIR': earlier backups still need it.")
	}
	return err
}

func showReport(ctx context.Context, d Deps, client *admin.Client, asJSON bool) (*importer.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	r, err := admin.GetImportReport.Call(ctx, client, admin.None{})
	switch {
	case err != nil:
		return nil, explainImport(client, err)
	case asJSON:
		return r, printJSON(d.Stdout, r)
	}
	printImportReport(d.Stdout, r)
	return r, nil
}

type importReportCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (importReportCmd) Help() string {
	return `Prints the result of the last comparison, which 'cairn import finish' makes. The exit code is 3 if it lists problems.`
}

// Run is called by kong.
func (c *importReportCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Flags.client(d)
	if err != nil {
		return err
	}
	r, err := showReport(ctx, d, client, c.JSON)
	if err != nil {
		return err
	}
	return problemsCode(&r.Problems)
}

type importCancelCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	NoWait  bool       `name:"no-wait" help:"Return immediately. 'cairn import status' shows the progress."`
	Wait    importWait `embed:""`
}

// Help is shown under the usage line.
func (importCancelCmd) Help() string {
	return `Before 'cairn import switched', this ends a rehearsal, and leaves the old store as it was.

To go back with the new writes, first point your clients at the old store, and run 'cairn import switched' if you have ` +
		`not yet. Then wait until 'cairn import status' shows that the old store has all new writes.`
}

func (*importCancelCmd) removal() string {
	return "This ends the import. Versions that were not copied yet disappear from cairn. " +
		"New writes that the old store does not have yet never reach it, and stay only in cairn."
}

// Run is called by kong.
func (c *importCancelCmd) Run(ctx context.Context, d Deps) error {
	client, err := c.Wait.client(d, &c.Flags, !c.NoWait)
	if err != nil {
		return err
	}
	if err := admin.CancelImport.Call(ctx, client, admin.None{}); err != nil {
		return explainImport(client, err)
	}
	s, err := c.Wait.until(ctx, d, client, !c.NoWait, func(s *importer.Status) bool { return s.Phase != importer.Canceling })
	if err != nil {
		return err
	}
	return c.Wait.print(d, s)
}
