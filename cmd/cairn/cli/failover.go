package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// failoverFlags are in every command that changes homes or roles.
type failoverFlags struct {
	yesFlag `embed:""`
	Flags   adminFlags    `embed:""`
	Plan    bool          `name:"plan" help:"Only show the plan."`
	Wait    time.Duration `name:"timeout" default:"1m" placeholder:"DURATION" help:"Maximum time to wait for the other site (1m)."`
}

// send sends a request, or asks for its plan, and prints the response. An empty action does nothing.
func (f *failoverFlags) send(ctx context.Context, d Deps, in status.Failover, plan bool) error {
	if in.Action == "" {
		return nil
	}
	if f.Wait <= 0 {
		return usage(errors.New("--timeout needs a duration like 5m"))
	}
	client, err := f.Flags.client(d)
	if err != nil {
		return err
	}
	in.Plan, in.Wait = plan, f.Wait
	out, err := client.Failover(ctx, in)
	switch {
	case err != nil:
		return explain(client, err)
	case plan:
		d.setResult(out)
		show.FailoverPlan(d.Stdout, &out)
		return nil
	}
	d.setResult(out)
	_, err = terminal.Fprintln(d.Stdout, out.Result)
	return err
}

// confirmed returns the text of a remover, unless it only shows its plan.
func (f *failoverFlags) confirmed(in status.Failover) string {
	if f.Plan {
		return ""
	}
	return map[string]string{
		status.FailoverHome:   "This stops writes to the bucket on all other sites.",
		status.FailoverNoHome: "This lets all sites accept writes to the bucket.",
		status.FailoverMove:   fmt.Sprintf("This stops writes on this site. Clients must then write to site %s.", in.Site),
		status.FailoverForce:  "This takes over without the other site. Its newest changes may be missing.",
		status.FailoverMirror: fmt.Sprintf("This replaces all users and permissions of site %s.", in.Site),
		status.FailoverStop:   "This ends the replication of the whole store.",
	}[in.Action]
}

// action returns the action of the only flag that is set, or "".
func action(flags map[string]bool) (only string) {
	for name, set := range flags {
		if set && only != "" {
			return ""
		} else if set {
			only = name
		}
	}
	return only
}

type homeCmd struct {
	failoverFlags `embed:""`
	Bucket        string `arg:"" optional:"" name:"bucket" help:"The bucket. Without it, show all homes."`
	Here          bool   `name:"here" help:"Make this site the bucket's first home."`
	None          bool   `name:"none" help:"Let all sites accept writes again. Run it on the home."`
	JSON          bool   `name:"json" help:"Print the homes as JSON, for programs."`
}

// Help is shown under the usage line.
func (homeCmd) Help() string {
	return `A bucket's home is the only site that accepts its writes, so conditional writes are safe. The bucket needs replication rules in both directions. To move a home, use 'cairn replication failover'.`
}

func (h *homeCmd) request() status.Failover {
	return status.Failover{Bucket: h.Bucket, Action: action(map[string]bool{status.FailoverHome: h.Here && h.Bucket != "", status.FailoverNoHome: h.None && h.Bucket != ""})}
}

func (h *homeCmd) wantsMessage() bool { return h.JSON && h.request().Action != "" }

func (h *homeCmd) removal() string { return h.confirmed(h.request()) }

func (h *homeCmd) showPlan(ctx context.Context, d Deps) error {
	return h.send(ctx, d, h.request(), true)
}

// Run is called by kong.
func (h *homeCmd) Run(ctx context.Context, d Deps) error {
	switch in := h.request(); {
	case in.Action != "" && h.Plan:
		return nil
	case in.Action != "":
		return h.send(ctx, d, in, false)
	case h.Here || h.None || h.Plan:
		return usage(errors.New("specify a bucket, and either --here or --none"))
	}
	client, err := h.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	homes, err := admin.GetHomes.Call(ctx, client, h.Bucket)
	switch {
	case err != nil:
		return explain(client, err)
	case h.JSON:
		return printJSON(d.Stdout, homes)
	}
	if show.Homes(d.Stdout, &homes); len(homes.Homes) == 0 {
		_, err = fmt.Fprintln(d.Stdout, "No home: every site accepts writes. To choose one, run 'cairn replication home BUCKET --here' there.")
	}
	return err
}

const gapsShown = 20

// printHomes adds the homes, the role of the store and the gaps to 'cairn replication status'.
func printHomes(ctx context.Context, d Deps, client *admin.Client, bucket string, gaps []status.ReplicationGap) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	homes, err := admin.GetHomes.Call(ctx, client, bucket)
	if err != nil {
		return explain(client, err)
	}
	if names := homes.WithoutCopy; names != nil {
		terminal.Fprintf(d.Stdout, "\nBuckets that have no copy, because no enabled rule replicates them: %s\n",
			show.BucketNames(names, gapsShown))
	}
	if len(homes.Homes) > 0 || homes.Mirror != nil || len(homes.Held) > 0 {
		fmt.Fprintln(d.Stdout)
		show.Homes(d.Stdout, &homes)
	}
	gaps = slices.DeleteFunc(gaps, func(g status.ReplicationGap) bool {
		return homes.Mirror != nil && slices.Contains(homes.Mirror.Problems, g.Text)
	})
	for _, g := range gaps[:min(len(gaps), gapsShown)] {
		terminal.Fprintf(d.Stdout, "! %s\n", g.Text)
	}
	if more := len(gaps) - gapsShown; more > 0 {
		terminal.Fprintf(d.Stdout, "! and %d more\n", more)
	}
	return nil
}

type failoverCmd struct {
	failoverFlags `embed:""`
	Bucket        string `arg:"" optional:"" name:"bucket" help:"Only this bucket's home. Without it, the role of the primary and all homes."`
	To            string `name:"to" placeholder:"SITE" help:"Move to this site without losing anything. Run it on the present home or primary."`
	Force         bool   `name:"force" help:"Move to this site although the other one is lost."`
	Cancel        bool   `name:"cancel" help:"End a move that was interrupted, and accept writes here again."`
	Differences   bool   `name:"allow-differences" help:"With --to: do not compare the sites, and do not wait for changes that have failed."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (failoverCmd) Help() string {
	return `With --to, this site first compares all versions with the other site. If they are equal, it stops writes, ` +
		`waits for the last changes, and hands over. If those take longer than --timeout, it accepts writes again. ` +
		`With --force, the plan shows what may be missing. ` +
		`When the lost site returns, it stops writes and sends what it had not sent. To fail back, use --to in the other direction.`
}

func (f *failoverCmd) request() status.Failover {
	return status.Failover{Bucket: f.Bucket, Site: f.To, AllowDifferences: f.Differences, Action: action(map[string]bool{status.FailoverMove: f.To != "", status.FailoverForce: f.Force, status.FailoverCancel: f.Cancel})}
}

func (f *failoverCmd) removal() string { return f.confirmed(f.request()) }

func (f *failoverCmd) showPlan(ctx context.Context, d Deps) error {
	return f.send(ctx, d, f.request(), true)
}

// Run is called by kong.
func (f *failoverCmd) Run(ctx context.Context, d Deps) error {
	switch {
	case f.request().Action == "":
		return usage(errors.New("specify one of --to SITE (on the present home), --force (on the site that takes over) and --cancel"))
	case f.Differences && f.To == "":
		return usage(errors.New("--allow-differences needs --to"))
	case f.Plan:
		return nil
	}
	return f.send(ctx, d, f.request(), false)
}

type mirrorCmd struct {
	failoverFlags `embed:""`
	Site          string `arg:"" optional:"" name:"site" help:"The site that becomes the secondary."`
	Versioning    *bool  `name:"enable-versioning" help:"Enable versioning on all present and future buckets. This is the default."`
	Stop          bool   `name:"stop" help:"Make both stores independent again. Run it on either one."`
	Force         bool   `name:"force" help:"Replace the users of the site although this store is empty."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (mirrorCmd) Help() string {
	return `Makes this store the primary of a site. Its users, permissions, buckets and bucket settings then replicate to that site, ` +
		`which rejects changes to them. Each store must have the other registered with its root credentials ('cairn site add'). See ` +
		`docs/guides/standby.md.`
}

func (m *mirrorCmd) request() status.Failover {
	starts := m.Site != "" || (m.Versioning != nil && m.Stop)
	return status.Failover{
		Site: m.Site, Versioning: starts && (m.Versioning == nil || *m.Versioning), Force: m.Force,
		Action: action(map[string]bool{status.FailoverMirror: starts, status.FailoverStop: m.Stop}),
	}
}

func (m *mirrorCmd) removal() string { return m.confirmed(m.request()) }

func (m *mirrorCmd) showPlan(ctx context.Context, d Deps) error {
	return m.send(ctx, d, m.request(), true)
}

// Run is called by kong.
func (m *mirrorCmd) Run(ctx context.Context, d Deps) error {
	switch {
	case m.request().Action == "":
		return usage(errors.New("specify the site that becomes the secondary, or only --stop"))
	case m.Plan:
		return nil
	}
	return m.send(ctx, d, m.request(), false)
}
