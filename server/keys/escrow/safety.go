package escrow

import (
	"context"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/s3api/kms"
	"cairn/storage/errs"
)

// Safety describes how safe the store's encryption keys are: whether they can be used now, which failures would
// lose them, and which of them were never exported.
type Safety struct {
	Created bool   // there are encryption keys. Without them, nothing is encrypted and nothing can be lost
	Missing string // why this node cannot open the keys now, and what to do; "" if it can. No encrypted object can be read here until then
	// Risks has the loss of the operator's seal key, unless that is exported. Status adds those of the hardware.
	Risks []Risk
	// Exposed describes how one stolen drive would reveal encrypted objects, and how to prevent it; "": it would not.
	Exposed  string
	Exported time.Time // of the last 'cairn keys export' of all keys; zero: never, or not known
	Unsaved  []string  // IDs of master keys that were created or rotated after that
}

// Risk is a failure that would permanently lose keys.
type Risk struct {
	ID      string // the same for as long as the risk exists, and for all stores, so that alarms can use it
	Failure string // what would have to fail or be lost, as a noun phrase: "the seal key abcd"
	Loses   string // what would be unreadable then: "all encrypted objects"
	Do      string // the one thing that prevents it, as an instruction
}

// Safety returns how safe the store's encryption keys are. It reads only what this node has in memory and in its
// copy of the metadata, so that every status can call it.
func (k *Keeper) Safety(ctx context.Context) (out Safety, err error) {
	use, err := k.readUse(ctx)
	if err != nil {
		return out, errs.Wrap(errs.KindOf(err), "keys", "", err)
	}
	root, metadata := use.root, k.cfg.MetadataEncrypted()
	if !root.Made && !metadata {
		return out, nil
	}
	out.Created, out.Exported, out.Unsaved = true, use.export.At, use.export.Unsaved
	if root.Made && !root.Opens {
		out.Missing = "no seal key of this node opens the store's keys: give it the seal key that they are encrypted with (--seal-key-file), or run 'cairn keys import keys.json --passphrase @passphrase.txt' with a saved copy"
		if _, err := k.cfg.IdentityKeys(); err != nil {
			out.Missing = err.Error()
		}
		return out, nil // it is too late for an export
	}
	shares := k.state.Load()
	if use.sealKey != "" && (root.Operators || metadata) && !k.isSealKeyExported(use) {
		risk := Risk{"seal-key", "your seal key " + root.Fingerprint, "all encrypted objects", "run 'cairn keys export keys.json', and keep the file apart from the drives"}
		if metadata {
			risk.Failure, risk.Loses = "your seal key "+use.sealKey, "all objects and their metadata"
		}
		out.Risks = []Risk{risk}
	}
	if use.sealKey == "" && shares.drives == 1 {
		out.Exposed = "the store has only one drive, which therefore has the whole key: whoever takes that drive can read all encrypted objects. Use a seal key of your own (docs/keys.md), or three drives or more"
	}
	return out, nil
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
	own, err := k.cfg.Settings.SealKeys()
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

// isExported reports whether the latest export replaces the secret with this fingerprint. Before format 5, the store
// cannot record what an export contains, so it counts as one that has only the master keys.
func (k *Keeper) isExported(use *keyUse, fingerprint string) bool {
	if k.cfg.Controller.Topology().Format < cluster.Format5 {
		return !use.export.At.IsZero() && len(use.export.Unsaved) == 0 && !k.cfg.MetadataEncrypted()
	}
	return slices.Contains(use.export.Secrets, fingerprint)
}

// isSealKeyExported also considers an older seal key that still seals the master keys.
func (k *Keeper) isSealKeyExported(use *keyUse) bool {
	return k.isExported(use, use.sealKey) && (!use.root.Operators || k.isExported(use, use.root.Fingerprint))
}
