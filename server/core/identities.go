package core

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"cairn/cluster/seal"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/iam"
	"cairn/server/config"
	"cairn/server/events/target/catalog"
	"cairn/storage/errs"
	"cairn/storage/retry"
	"cairn/storage/vfsx"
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
		Closed: func(ctx context.Context) (string, error) { return c.Failover.Closed(ctx) },
	})
	return err
}

// isAccountKey reports whether an access key belongs to root or to another account of the configuration.
func (c *Core) isAccountKey(accessKey string) bool {
	return accessKey == c.Root().AccessKey || slices.ContainsFunc(c.cfg.Accounts, func(a config.Account) bool { return a.AccessKey == accessKey })
}

// usersKey is the key of the users' secrets in a single-node store. In a cluster, it is derived from the key that seals
// the CA, see (*node).keysOf.
func usersKey() soleKey {
	return soleKey{
		name:    "identities.key",
		damaged: "the key of the users' secrets is damaged: restore the file in the data directory",
		missing: "the key of the users' secrets is not in the data directory: restore the file",
	}
}

const usersKeyLabel = "cairn: secrets of identities, 1"

// identityKeys returns the keys that seal the key of the users' secrets and the session tokens: first the current one,
// then those that may have sealed it before.
func (c *Core) identityKeys() (keys []seal.Key, err error) {
	if c.node == nil {
		k, err := c.soleKey(usersKey(), true)
		if err != nil {
			return nil, err
		}
		keys = []seal.Key{k}
	} else {
		keys = c.node.keysOf(usersKeyLabel)
		if k, err := c.soleKey(usersKey(), false); err == nil { // this node was a single-node store
			keys = append(keys, k)
		}
	}
	return append(keys, c.formerKeys(usersKey().name, usersKeyLabel)...), nil
}

// formerKeys returns all keys that were ever used for a purpose, as far as the drives remember them: an old backup may
// need them. A single-node store has its keys in a file. Those of a cluster are derived from the keys that seal its CA.
func (c *Core) formerKeys(file, label string) (keys []seal.Key) {
	known := c.shares.state.Load().keys
	for _, k := range known[file] {
		keys = append(keys, seal.Key(k))
	}
	for _, secret := range known[sealsName] {
		keys = append(keys, labelled(secret, label))
	}
	return keys
}

// takeOverIdentities seals the key of the users' secrets and the store's encryption keys with the cluster's key, if
// another one seals them: this node was a single-node store, or the metadata was restored from a backup from before the
// CA was replaced. Until then, nodes that joined later cannot read them. Then it removes the key files of the
// single-node store.
func (n *node) takeOverIdentities(ctx context.Context) {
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
			err = errors.Join(n.removeSoleKey(usersKey().name), n.removeSoleKey(eventKeyName))
		}
		if err == nil {
			return
		}
		n.c.env.Logger.Debug("secrets not sealed with the cluster's key yet, will retry", "err", err)
		backoff.Wait(ctx)
	}
}

// removeSoleKey removes a key file of the single-node store that this node was, if all its drives have that very key:
// a backup from that time needs it. Error: Busy (they do not have it yet).
func (n *node) removeSoleKey(name string) error {
	k, err := n.c.readSoleKey(soleKey{name: name})
	if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Corrupt) { // an operator may still repair a damaged file
		return nil
	}
	if err != nil {
		return err
	}
	if s := n.c.shares.state.Load(); s.split == "" || !slices.ContainsFunc(s.keys[name], func(b []byte) bool { return bytes.Equal(b, k[:]) }) {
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
		secrets, err := n.c.unsealFormer(t)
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
