package core

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// restoredAccountsName is the file in the data directory with the accounts that a restored store's configuration lacks.
const restoredAccountsName = "restored-accounts.yaml"

// takeOver is the last step of RestoreStore.
func (r *storeRestore) takeOver(ctx context.Context, c *Core) error {
	if err := r.resealKeys(ctx, c); err != nil {
		return err
	}
	if err := r.keepKMSKeys(ctx, c); err != nil {
		return err
	}
	// The drives are new, so they have no data that the rows could lack.
	relinked := &metapb.SysCommand_Relinked{Relinked: &metapb.RelinkedOp{IfRelinkMs: c.Controller.Topology().Relink}}
	release := &metapb.SysCommand_ReleaseUnnamed{ReleaseUnnamed: &metapb.ReleaseUnnamedOp{}}
	for _, command := range []*metapb.SysCommand{{Op: relinked}, {Op: release}} {
		if _, err := c.Meta.Sys(ctx, command); err != nil {
			return err
		}
	}
	if err := c.Failover.BeginAsNewStore(ctx); err != nil {
		return err
	}
	// The ranges still have the original's homes and rules. The server repeats what fails here.
	_, _ = c.Objects.FinishBuckets(ctx, 0)
	if err := r.registerSource(ctx, c); err != nil {
		return err
	}
	if err := r.forgetSiteSecrets(ctx, c); err != nil || r.options.Drill {
		return err
	}
	others, err := c.Offsite.Adopt(ctx, r.round.Source().ID, r.round.Manifest)
	if others != nil {
		r.note("A bucket with data of this store cannot be written (%s). If the original still runs, it may delete that data "+
			"when the round expires.", errs.Message(others))
	}
	return cmp.Or(err, context.Cause(ctx))
}

// forgetSiteSecrets removes the secrets that a round of an earlier release has, except those of the sites with repositories. So
// even a confirmed store replicates only to sites that its operator has registered again. It notes the sites without a secret.
func (r *storeRestore) forgetSiteSecrets(ctx context.Context, c *Core) error {
	all, err := c.Sites.List(ctx)
	if err != nil {
		return err
	}
	attachments, err := c.Offsite.Attachments(ctx)
	if err != nil {
		return err
	}
	for _, at := range all {
		var hasRepository, hasData bool
		for _, a := range attachments {
			if a.Location.Site == at.Name {
				hasRepository, hasData = true, hasData || slices.Contains(r.round.Others, a.Location)
			}
		}
		if hasRepository && !at.LacksSecret {
			continue
		}
		if err := c.Sites.ForgetSecret(ctx, at.Name); err != nil {
			return err
		}
		switch {
		case r.options.Drill && hasData:
			r.note("A round has no secret key of site %s, so a drill cannot read the data that is only there. "+
				"Open that bucket in a drill of its own.", at.Name)
		case r.options.Drill:
		case hasData:
			r.note("After the start, some data cannot be read, because %s.", at.SecretAdvice())
		default:
			r.note("After the start, a site is unusable, because %s.", at.SecretAdvice())
		}
	}
	return nil
}

// resealKeys makes the store independent of the original's seal keys.
func (r *storeRestore) resealKeys(ctx context.Context, c *Core) error {
	if err := c.Identities.Reseal(ctx); err != nil {
		return err
	}
	if c.Keys.RotateSeal(ctx) == nil {
		return nil
	}
	// The operator has replaced the seal key between the reading of the rows and that of the keys.
	if _, err := c.Keys.Import(ctx, r.secrets.Masters); err != nil {
		return err
	}
	return c.Keys.RotateSeal(ctx)
}

// keepKMSKeys keeps the objects within reach whose key an intruder may have disabled, or scheduled for deletion. The date of that has
// often passed, so the confirmation would delete the key. The deletion stays scheduled, because it may be an erasure.
func (r *storeRestore) keepKMSKeys(ctx context.Context, c *Core) error {
	const namedMax = 10
	if r.options.Drill { // it accepts no command that enables a key
		enabled, err := c.Keys.EnableAll(ctx)
		if enabled > 0 {
			r.note("The drill uses %s that the original had disabled, or scheduled for deletion.", status.Plural(enabled, "KMS key"))
		}
		return err
	}
	pending, err := c.Keys.PendingKeys(ctx)
	if err != nil {
		return err
	}
	for i, key := range pending {
		at, err := c.Keys.PostponeDeletion(ctx, key.ID)
		if err != nil {
			return err
		}
		if i < namedMax {
			r.note("KMS key %s is scheduled for deletion, now on %s. To read its objects, run 'cairn keys cancel-deletion %[1]s' "+
				"and 'cairn keys enable %[1]s' after the start.", key.ID, at.UTC().Format(time.DateOnly))
		}
	}
	if len(pending) > namedMax {
		r.note("The same applies to %s: 'cairn keys list' shows all.", status.Plural(len(pending)-namedMax, "further key"))
	}
	return nil
}

// registerSource makes the store reach the repository in the way that has just worked. So it does with the other repositories
// of that site, as far as the given key reaches them.
func (r *storeRestore) registerSource(ctx context.Context, c *Core) error {
	source, given := r.round.Source(), r.archive.Site()
	all, err := c.Sites.List(ctx)
	if err != nil {
		return err
	}
	named := func(name string) int { return slices.IndexFunc(all, func(s site.Site) bool { return s.Name == name }) }
	given.Name = source.Location.Site
	reached, reachesAll := r.reachOthers(ctx)
	if i := named(given.Name); i >= 0 && reachesAll && !r.round.RuleSites[given.Name] {
		old := all[i]
		given.Kind, given.Store, given.Rejects = old.Kind, old.Store, old.Rejects
		given.AllowUnencrypted, given.BytesPerSecond = old.AllowUnencrypted, old.BytesPerSecond
	} else if i >= 0 {
		for n := 1; named(given.Name) >= 0; n++ {
			given.Name = fmt.Sprintf("restored-%d", n)
		}
		given.BytesPerSecond = all[i].BytesPerSecond
		r.note("Site %s keeps its endpoint for its other uses, and the bucket of this round is now at site %s.", all[i].Name, given.Name)
	}
	if err := c.Sites.PutInPlaceOf(ctx, given, source.Location.Site); err != nil {
		return err
	}
	return c.Offsite.Change(ctx, func(attachments []*offsite.Attachment) error {
		for _, a := range attachments {
			if a.ID == source.ID {
				a.Location = repository.Location{Site: given.Name, Bucket: r.options.Bucket, Prefix: r.options.Prefix}
			} else if reached[a.ID] {
				a.Location.Site = given.Name
			}
		}
		return nil
	})
}

// reachOthers tries the given endpoint and key with the other repositories at the site of the round. all reports whether they
// reach each one that the store needs.
func (r *storeRestore) reachOthers(ctx context.Context) (reached map[repository.ID]bool, all bool) {
	source := r.round.Source()
	reached, all = map[repository.ID]bool{}, true
	for _, a := range r.round.Attachments {
		needed := a.Backup != nil || len(a.Classes) > 0 || slices.Contains(r.round.Others, a.Location)
		if a != source && a.Location.Site == source.Location.Site {
			reached[a.ID] = r.archive.HasRepositoryAt(ctx, a.Location)
			all = all && (reached[a.ID] || !needed)
		}
	}
	return reached, all
}

// writeRoot generates root credentials unless some are configured. A drill also saves configured ones, because the terminal that
// reads from it may lack that configuration.
func (r *storeRestore) writeRoot() (err error) {
	root := config.Credentials{AccessKey: r.cfg.RootAccessKey, SecretKey: r.cfg.RootSecretKey}
	if root.AccessKey != "" && !r.options.Drill {
		return nil
	}
	if root.AccessKey == "" {
		if root, err = config.GenerateCredentials(); err != nil {
			return err
		}
	}
	return config.WriteCredentials(r.env.FS, r.cfg.DataDir, root)
}

// writeAccounts saves the accounts that only the original's configuration file had.
func (r *storeRestore) writeAccounts() error {
	if len(r.result.Accounts) == 0 || r.options.Drill {
		return nil
	}
	var text strings.Builder
	text.WriteString("accounts:\n")
	for _, a := range r.result.Accounts {
		fmt.Fprintf(&text, "  - {name: %q, id: %q, access_key: %q, secret_key: %q}\n", a.Name, a.ID, a.AccessKey, a.SecretKey)
	}
	path := filepath.Join(r.cfg.DataDir, restoredAccountsName)
	r.note("The original had accounts in its configuration file. Before the start, move them from %s into the new one.", path)
	return vfsx.ReplacePrivateFile(r.env.FS, path, []byte(text.String()))
}
