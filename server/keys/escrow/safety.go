package escrow

import (
	"context"
	"slices"

	"cairn/cluster/plan/loss"
	"cairn/s3api/kms"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Safety returns how safe the store's encryption keys are, or nil if there are none. The only risk in it is the loss of
// the operator's seal key: status adds those of the hardware. It reads only what this node has in memory and in its
// copy of the metadata, so that every status can call it.
func (k *Keeper) Safety(ctx context.Context) (out *status.Keys, err error) {
	use, err := k.readUse(ctx)
	if err != nil {
		return nil, errs.Wrap(errs.KindOf(err), "keys", "", err)
	}
	root, metadata := use.root, k.cfg.MetadataEncrypted()
	if !root.Made && !metadata {
		return nil, nil
	}
	out = &status.Keys{Exported: overview.TimeOf(use.export.At), Unsaved: use.export.Unsaved}
	if root.Made && !root.Opens {
		out.Missing = "no seal key of this node opens the store's keys: give it the seal key that they are encrypted with (--seal-key-file), or run 'cairn keys import keys.json --passphrase @passphrase.txt' with a saved copy"
		if _, err := k.cfg.IdentityKeys(); err != nil {
			out.Missing = err.Error()
		}
		return out, nil // it is too late for an export
	}
	shares := k.state.Load()
	if use.sealKey != "" && (root.Operators || metadata) && !k.isSealKeyExported(use) {
		risk := status.KeyRisk{ID: "seal-key", Failure: "your seal key " + root.Fingerprint, Loses: status.Loses(status.Secret{Encrypts: true, Metadata: metadata}),
			Do: "run 'cairn keys export keys.json', and keep the file apart from the drives"}
		if metadata {
			risk.Failure = "your seal key " + use.sealKey
		}
		out.Risks = []status.KeyRisk{risk}
	}
	if use.sealKey == "" {
		out.Exposed = exposure(shares.need, placement.DrivesInUse(k.cfg.Controller.WithHardware(k.cfg.Controller.Topology())))
	}
	return out, nil
}

// exposure returns how one stolen disk reveals a key that need of the drives restore, or "".
func exposure(need int, drives []topology.Drive) string {
	const risk = ", so that the store survives the loss of other disks or a zone: a thief who takes one can read all encrypted objects. " +
		"Use a seal key of your own (docs/guides/encryption-keys.md)"
	switch {
	case need == 1:
		return "each drive has the whole key" + risk
	case need > 1 && loss.MostSharesOnOneDisk(drives) >= need:
		return "a disk with several drives has the whole key" + risk
	}
	return ""
}

// keyUse says which seal keys are in use, and what the latest export contains.
type keyUse struct {
	root    kms.Root
	sealKey string // fingerprint of the operator's current seal key; "": there is none
	export  kms.LastExport
	mark    uint64 // of the configuration that export is from
	leased  bool   // mark is valid
}

func (k *Keeper) readUse(ctx context.Context) (_ *keyUse, err error) {
	last, use := k.use.Load(), &keyUse{}
	use.mark, use.leased = k.cfg.Meta.ConfigMark()
	if use.root, err = k.cfg.Keys.Root(ctx); err != nil {
		return nil, err
	}
	own, err := k.sealKeys()
	if err != nil {
		return nil, err
	}
	if len(own) > 0 {
		use.sealKey = kms.Fingerprint(own[0])
	}
	if use.leased && last.leased && last.mark == use.mark {
		use.export = last.export
	} else if use.export, err = k.cfg.Keys.LastExport(ctx); err != nil {
		return nil, err
	}
	k.use.Store(use)
	return use, nil
}

// isExported reports whether the latest export replaces the secret with this fingerprint.
func (use *keyUse) isExported(fingerprint string) bool {
	return slices.Contains(use.export.Secrets, fingerprint)
}

// IsSealKeyExported reports whether the latest export contains the seal key that the operator has given this node.
func (k *Keeper) IsSealKeyExported(ctx context.Context) (bool, error) {
	use, err := k.readUse(ctx)
	return err == nil && use.sealKey != "" && k.isSealKeyExported(use), err
}

// isSealKeyExported also considers an older seal key that still seals the master keys.
func (k *Keeper) isSealKeyExported(use *keyUse) bool {
	return use.isExported(use.sealKey) && (!use.root.Operators || use.isExported(use.root.Fingerprint))
}
