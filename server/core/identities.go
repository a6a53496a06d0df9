package core

import (
	"context"
	"errors"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/server/config"
	"cairn/server/events"
	"cairn/server/events/target/catalog"
	"cairn/server/keys/escrow"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
)

// Accounts returns the accounts of a configuration, the root account first.
func Accounts(cfg *config.Config) []iam.Account {
	accounts := []iam.Account{{ID: config.AccountID("root"), Name: "root"}}
	for _, a := range cfg.Accounts {
		accounts = append(accounts, iam.Account{ID: a.ID, Name: a.Name})
	}
	return accounts
}

func (c *Core) makeIdentities() (err error) {
	c.Identities, err = iam.New(iam.Config{
		Meta: c.Meta, Region: c.cfg.Region, Accounts: Accounts(&c.cfg), Seal: c.identityKeys, Reserved: c.isAccountKey, Now: c.env.Now, Logger: c.env.Logger,
		CacheBytes: c.Memory.Settings / 4, MakeRoom: c.Memory.makeRoom,
		Closed: func(ctx context.Context) (string, error) { return c.Failover.Closed(ctx) },
	})
	if err != nil {
		return err
	}
	return c.makeDirectory()
}

// isAccountKey reports whether an access key belongs to root or to another account of the configuration.
func (c *Core) isAccountKey(accessKey string) bool {
	return accessKey == c.Root().AccessKey || slices.ContainsFunc(c.cfg.Accounts, func(a config.Account) bool { return a.AccessKey == accessKey })
}

// identityKeys returns the keys that seal the key of the users' secrets and the session tokens: first the current one,
// then those that may have sealed it before.
func (c *Core) identityKeys() (keys []seal.Key, err error) {
	if c.node == nil {
		k, err := c.localSealKey(escrow.UsersKey(), true)
		if err != nil {
			return nil, err
		}
		keys = append([]seal.Key{k}, c.env.restoredSeals...)
	} else {
		keys = c.node.keysOf(escrow.UsersKeyLabel)
		if k, err := c.localSealKey(escrow.UsersKey(), false); err == nil { // this node was a single-node store
			keys = append(keys, k)
		}
	}
	return append(keys, c.Escrow.FormerKeys(escrow.UsersKey().Name, escrow.UsersKeyLabel)...), nil
}

// takeOverIdentities seals the key of the users' secrets and the store's encryption keys with the cluster's key, if
// another one seals them: this node was a single-node store, or the metadata was restored from a backup from before the
// CA was replaced. Until then, nodes that joined later cannot read them. Then it removes the key files of the
// single-node store.
func (n *node) takeOverIdentities(ctx context.Context) {
	ctx, done := context.WithCancel(ctx)
	defer done()
	ctx = n.c.Runner.Service(ctx, "reseal secrets")
	backoff := retry.Backoff{Min: changeoverEvery, Max: takeOverMost}
	for ctx.Err() == nil {
		err := n.c.Identities.Reseal(ctx)
		if err == nil {
			err = n.c.Keys.Reseal(ctx)
		}
		if err == nil {
			err = n.takeOverTargets(ctx)
		}
		if err == nil {
			err = errors.Join(n.removeSoleKey(escrow.UsersKey().Name), n.removeSoleKey(escrow.EventsKey().Name))
		}
		if worker.Report(ctx, err); err == nil {
			return
		}
		n.c.env.Logger.Debug("secrets not sealed with the cluster's key yet, will retry", "err", err)
		backoff.Wait(ctx)
	}
}

// removeSoleKey removes a key file of the single-node store that this node was, if all its drives have that very key:
// a backup from that time needs it. Error: Busy (they do not have it yet).
func (n *node) removeSoleKey(name string) error {
	k, err := escrow.ReadKey(n.c.env.FS, &n.c.cfg, escrow.KeyFile{Name: name})
	if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Corrupt) { // an operator may still repair a damaged file
		return nil
	}
	if err != nil {
		return err
	}
	if !n.c.Escrow.Holds(name, &k) {
		return errs.New(errs.Busy, "seal key", name, "the drives have no copy of the key yet")
	}
	return errors.Join(n.c.env.FS.Remove(n.path(name)), vfsx.SyncDir(n.c.env.FS, n.c.cfg.DataDir))
}

// takeOverTargets is takeOverIdentities for the secrets of event targets.
func (n *node) takeOverTargets(ctx context.Context) error {
	var targets []*metapb.SysTarget
	if err := n.c.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		targets, err = r.Targets()
		return err
	}); err != nil {
		return err
	}
	for _, t := range targets {
		if _, err := catalog.Unseal(n.eventKeys()[0], t); err == nil || len(t.Secrets) == 0 {
			continue
		}
		secrets, err := events.UnsealFormer(targetKeys{n.c}, t)
		if err != nil {
			continue // sending to the target reports the error
		}
		if err := n.c.Events.AddTarget(ctx, t, secrets, true); err != nil {
			return err
		}
	}
	return nil
}

// takeOverMost is the longest pause between two attempts.
const takeOverMost = time.Minute

// presentKeys is identityKeys for a check: it generates no key.
func (c *Core) presentKeys() ([]seal.Key, error) {
	if c.node != nil {
		return c.identityKeys()
	}
	k, err := c.localSealKey(escrow.UsersKey(), false)
	if errs.Is(err, errs.NotFound) {
		return c.Escrow.FormerKeys(escrow.UsersKey().Name, escrow.UsersKeyLabel), nil
	}
	return append([]seal.Key{k}, c.Escrow.FormerKeys(escrow.UsersKey().Name, escrow.UsersKeyLabel)...), err
}
