package core

import (
	"context"

	"cairn/cluster/plan/loss"
	"cairn/s3api/kms"
	"cairn/server/keys/escrow"
	"cairn/server/keys/keyservice"
	"cairn/server/monitoring/doctor"
	"cairn/storage/codec/seal"
	"cairn/storage/placement"
)

func (c *Core) makeKeys(open func(*kms.ExternalService) (kms.Wrapper, error)) {
	if open == nil {
		open = keyservice.Open
	}
	c.openKeyService = open
	kept := func() [][]byte { return c.Escrow.RecoveryKeyFiles() }
	needed := func(ctx context.Context, key kms.PendingKey) (bool, error) { return c.KeyGuard.Needed(ctx, key) }
	c.Keys = kms.New(kms.Config{
		Meta: c.Meta, Root: c.operatorSealKeys, Seal: c.identityKeys, Open: open, Region: c.cfg.Region, Now: c.env.Now, Time: c.Groups.Time,
		Era: c.Meta.Era, Logger: c.env.Logger, Made: c.sayWhereKeysLie, Kept: kept, Copied: c.keyCopied, Needed: needed,
	})
	c.Escrow = escrow.NewKeeper(escrow.Config{
		FS: c.env.FS, Settings: &c.cfg, Self: c.nodeID(), Controller: c.Controller, Meta: c.Meta, Keys: c.Keys,
		Now: c.env.Now, Logger: c.env.Logger, MetadataEncrypted: c.encrypted.Begun,
		CheckFileKeys: func() ([]error, []string) { return c.encrypted.CheckKeys(c.restsAt) },
		InUse:         &c.keysInUse, IdentityKeys: c.identityKeys, ClusterKeys: c.node.sealKeys, Authority: c.node.authorityHere,
		NodeReports: c.looks, Boot: doctor.Machine(c.env.FS), DisksOf: c.env.DisksOf,
	})
}

// keyCopied is kms.Config.Copied.
func (c *Core) keyCopied(id string, version uint32) bool {
	h := c.Runner.Handle(escrow.RecoveryKeyWorkerName)
	if h == nil || c.Escrow.HasSaved(id, version) {
		return true
	}
	h.Wake()
	return false
}

func (c *Core) operatorSealKeys() ([]seal.Key, error) { return c.keysInUse.SealKeys(&c.cfg) }

// localSealKey returns a key of this node's data directory.
func (c *Core) localSealKey(of escrow.KeyFile, create bool) (seal.Key, error) {
	return c.keysInUse.Load(c.env.FS, &c.cfg, c.env.Logger, of, create)
}

// sayWhereKeysLie logs, once in the life of a store, what protects the keys and what must not be lost.
func (c *Core) sayWhereKeysLie() {
	if h := c.Runner.Handle(escrow.RecoveryKeyWorkerName); h != nil {
		h.Wake()
	}
	log := c.env.Logger.With("read", "docs/guides/encryption-keys.md")
	keys, err := c.operatorSealKeys()
	drives := placement.DrivesInUse(c.Controller.WithHardware(c.Controller.Topology()))
	switch need := loss.SharesNeeded(drives); {
	case err == nil && len(keys) > 0:
		log.Warn("generated encryption keys, encrypted with your seal key: without it, nothing encrypted can be read", "seal_key", kms.Fingerprint(keys[0]), "do", "save the keys now with 'cairn keys export keys.json', and keep the file apart from the drives")
	case need <= loss.MostSharesOnOneDisk(drives):
		log.Info("generated encryption keys: anyone who takes a drive can read everything", "do", "use a seal key of your own")
	default:
		log.Info("generated encryption keys: the drives can restore them", "drives", len(drives), "needed", need)
	}
}

// keyTender deletes and rotates keys when they are due, where the system group is led.
type keyTender struct{ c *Core }

func (keyTender) Name() string { return "keys" }

func (k keyTender) Step(ctx context.Context) (int64, bool, error) {
	if !k.c.Groups.LeadsSystem() {
		return 0, false, nil
	}
	n, err := k.c.Keys.Tend(ctx)
	return n, false, err
}

// keyServiceWatcher renews the credentials for key services before they expire, and checks how the services respond,
// where the system group is led.
type keyServiceWatcher struct{ c *Core }

func (keyServiceWatcher) Name() string { return "key services" }

func (k keyServiceWatcher) Step(ctx context.Context) (int64, bool, error) {
	if !k.c.Groups.LeadsSystem() {
		return 0, false, nil
	}
	return 0, false, k.c.Keys.WatchServices(ctx)
}
