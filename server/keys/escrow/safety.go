package escrow

import (
	"context"
	"time"

	"cairn/storage/errs"
)

// Safety describes how safe the store's encryption keys are: whether they can be used now, which failures would
// lose them, and which of them were never exported.
type Safety struct {
	Created bool   // there are encryption keys. Without them, nothing is encrypted and nothing can be lost
	Missing string // why this node cannot open the keys now, and what to do; "" if it can. No encrypted object can be read here until then
	// Risks are the failures that would permanently lose keys, the most likely one first. Empty: no single failure does.
	Risks []Risk
	// Exposed describes how one stolen drive would reveal encrypted objects, and how to prevent it; "": it would not.
	Exposed  string
	Exported time.Time // of the last 'cairn keys export' of all keys; zero: never, or not known
	Unsaved  []string  // IDs of master keys that were created or rotated after that
	// SharesNeeded is the same field as in status.Keys.
	SharesNeeded int
}

// RiskSystemDisk is the ID of the risk that one failed disk takes both drives and the keys of the others.
const RiskSystemDisk = "system-disk"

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
	root, err := k.cfg.Keys.Root(ctx)
	if err != nil || !root.Made {
		return out, errs.Wrap(errs.KindOf(err), "keys", "", err)
	}
	out.Created = true
	if !root.Opens {
		out.Missing = "no seal key of this node opens the store's keys: give it the seal key that they are encrypted with (--seal-key-file), or run 'cairn keys import keys.json --passphrase @passphrase.txt' with a saved copy"
		if _, err := k.cfg.IdentityKeys(); err != nil {
			out.Missing = err.Error()
		}
	}
	if out.Exported, out.Unsaved, err = k.lastExport(ctx); err != nil {
		return out, err
	}
	exported := !out.Exported.IsZero() && len(out.Unsaved) == 0
	shares := k.state.Load()
	switch {
	case root.Operators && k.cfg.Settings.EncryptMetadata: // an export has no keys of metadata
		out.Risks = []Risk{{"seal-key", "your seal key " + root.Fingerprint, "all objects and their metadata", "keep a second copy of the seal key apart from this machine"}}
	case root.Operators && !exported:
		out.Risks = []Risk{{"seal-key", "your seal key " + root.Fingerprint, "all encrypted objects", "run 'cairn keys export keys.json', and keep the file apart from the drives"}}
	case !root.Operators && !k.cfg.Settings.InCluster() && shares.localDrives < max(shares.need, 1) && !exported:
		out.Risks = []Risk{{"data-directory", "the data directory " + k.cfg.Settings.DataDir, "all encrypted objects", "bring all drives back, so that they can save the keys, or run 'cairn keys export keys.json'"}}
	case !root.Operators && !exported && k.DependsOnDataDisk():
		out.Risks = []Risk{{RiskSystemDisk, "the disk with the data directory " + k.cfg.Settings.DataDir, "all encrypted objects, although the other drives still have them", "run 'cairn keys export keys.json', and keep the file apart from the drives, or add drives"}}
	}
	if !root.Operators && !exported && !k.cfg.Settings.InCluster() && k.cfg.DrivesOnDataDisk() > 0 {
		out.SharesNeeded = shares.need
	}
	if own, err := k.cfg.Settings.SealKeys(); err == nil && len(own) == 0 && shares.drives == 1 {
		out.Exposed = "the store has only one drive, which therefore has the whole key: whoever takes that drive can read all encrypted objects. Use a seal key of your own (docs/keys.md), or three drives or more"
	}
	return out, nil
}

// exportState caches the result of kms.Service.Exported as long as the configuration stays the same.
type exportState struct {
	mark    uint64
	at      time.Time
	unsaved []string
}

func (k *Keeper) lastExport(ctx context.Context) (time.Time, []string, error) {
	mark, leased := k.cfg.Meta.ConfigMark()
	if l := k.export.Load(); l != nil && leased && l.mark == mark {
		return l.at, l.unsaved, nil
	}
	at, unsaved, err := k.cfg.Keys.Exported(ctx)
	if err == nil && leased {
		k.export.Store(&exportState{mark, at, unsaved})
	}
	return at, unsaved, err
}

// DependsOnDataDisk reports whether a failure of the disk with the data directory leaves too few drives to restore the
// keys, although other drives survive. Drives that do not work now cannot help.
func (k *Keeper) DependsOnDataDisk() (lost bool) {
	s, beside := k.state.Load(), int(k.cfg.DrivesOnDataDisk())
	return !k.cfg.Settings.InCluster() && beside > 0 && min(s.drives, len(k.cfg.Controller.Drives()))-beside < s.need
}
