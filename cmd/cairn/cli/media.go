package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/terminal"
)

type mediaCmd struct {
	yesFlag    `embed:""`
	Flags      adminFlags `embed:""`
	Assign     []string   `arg:"" optional:"" name:"medium" help:"CLASS=MEDIUM, or only MEDIUM for all other classes. The media are ssd, hdd, any and SITE/BUCKET. Without arguments, show the media and their space."` //nolint:lll // a tag cannot be wrapped
	Plan       bool       `name:"plan" help:"Only show what would happen: schemes, usable space, and data to rewrite."`
	JSON       bool       `name:"json" help:"Print JSON, for programs."`
	Passphrase string     `name:"passphrase" placeholder:"@FILE|-|env:VAR" help:"Where to read a passphrase for a bucket. By default, cairn generates one."` //nolint:lll // a tag cannot be wrapped

	toBucket bool
	lowered  []string // the classes that the plan has shown to survive less
}

// Help is shown under the usage line.
func (mediaCmd) Help() string {
	return `Assigns storage classes to SSDs or hard disks. cairn moves the existing data in the background. Lifecycle rules and INTELLIGENT_TIERING then move objects between the media.

With SITE/BUCKET or SITE/BUCKET/PREFIX, the data of a class moves to that bucket, encrypted. The first assignment shows a passphrase. ` +
		`The bucket and the passphrase give access to these objects, and to all keys and credentials of the store. ` +
		`CLASS=any brings the data home.

    cairn media
    cairn media hdd STANDARD=ssd --plan
    cairn media STANDARD=any
    cairn media GLACIER=cloud/acme-cold`
}

// showPlan runs first. It prints JSON only if there will be no second response.
func (m *mediaCmd) showPlan(ctx context.Context, d Deps) error {
	plan, err := m.request(ctx, d, true)
	if err != nil {
		return err
	}
	m.lowered = plan.Lowered
	if !m.JSON {
		show.MediaPlan(d.Stdout, &plan)
	} else if m.showsOnly() || plan.Refused != "" {
		err = terminal.NewEncoder(d.Stdout).Encode(plan)
	}
	if plan.Refused != "" {
		return fmt.Errorf("nothing was changed: %s", plan.Refused)
	}
	if m.Plan && !m.JSON && len(m.Assign) > 0 {
		fmt.Fprintln(d.Stdout, "\nnothing was changed: to start, run the same command without --plan")
	}
	return err
}

func (m *mediaCmd) showsOnly() bool { return m.Plan || len(m.Assign) == 0 }

func (m *mediaCmd) removal() string {
	if m.showsOnly() || len(m.lowered) == 0 {
		return ""
	}
	return fmt.Sprintf("This lowers the protection: on these drives, objects in %s will survive fewer failures than now.", strings.Join(m.lowered, ", "))
}

// Run is called by kong, after showPlan and the confirmation.
func (m *mediaCmd) Run(ctx context.Context, d Deps) error {
	if m.showsOnly() {
		return nil
	}
	if m.toBucket {
		return m.assignBucket(ctx, d)
	}
	plan, err := m.request(ctx, d, false)
	switch {
	case err != nil:
	case m.JSON:
		err = terminal.NewEncoder(d.Stdout).Encode(plan)
	case plan.Changed:
		_, err = fmt.Fprintln(d.Stdout, "\nthe media are assigned; 'cairn status' shows the progress")
	default:
		_, err = fmt.Fprintln(d.Stdout, "\nnothing was changed: these media were assigned already")
	}
	return err
}

// assignBucket is Run for a bucket elsewhere.
func (m *mediaCmd) assignBucket(ctx context.Context, d Deps) (err error) {
	q := &admin.BucketAssignment{Assign: strings.Join(m.Assign, ",")}
	if m.Passphrase != "" {
		if q.Passphrase, err = givenPassphrase(m.Passphrase); err != nil {
			return err
		}
	}
	client, err := m.Flags.client(d)
	if err != nil {
		return err
	}
	plan, err := admin.AssignBucket.Call(ctx, client, q)
	if err != nil {
		return explainBackup(client, err)
	}
	if m.JSON {
		return terminal.NewEncoder(d.Stdout).Encode(plan)
	}
	show.BucketAssigned(d.Stdout, &plan, q.Passphrase != "")
	return nil
}

// check validates the arguments, and notes whether they name a bucket.
func (m *mediaCmd) check(assign string) error {
	places, err := tier.ParseAssignment(assign)
	if err != nil {
		return err
	}
	if m.toBucket = len(places.Out) > 0; m.Passphrase != "" && !m.toBucket {
		return errors.New("--passphrase applies only to a bucket: specify CLASS=SITE/BUCKET")
	}
	_, err = overview.ParseAssignment(places.Media)
	return err
}

func (m *mediaCmd) request(ctx context.Context, d Deps, onlyPlan bool) (plan status.MediaPlan, err error) {
	q := status.MediaRequest{Assign: strings.Join(m.Assign, ","), Plan: onlyPlan, Lower: len(m.lowered) > 0}
	if err := m.check(q.Assign); err != nil {
		return plan, usage(err)
	}
	client, err := m.Flags.client(d)
	if err != nil {
		return plan, err
	}
	if plan, err = admin.AssignMedia.Call(ctx, client, q); err != nil {
		return plan, explain(client, err)
	}
	return plan, nil
}

// offsiteNotes names the classes in buckets elsewhere, which an exported file cannot describe. An export does not need the
// permission to see them.
func offsiteNotes(ctx context.Context, client *admin.Client) (notes []string) {
	plan, _ := admin.AssignMedia.Call(ctx, client, status.MediaRequest{Plan: true})
	for _, c := range plan.Offsite {
		notes = append(notes, fmt.Sprintf("The file omits that %s is in %s. In another store, assign a bucket with 'cairn media'.",
			c.Class, c.Location))
	}
	return notes
}
