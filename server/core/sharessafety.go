package core

import (
	"context"
	"sync/atomic"
	"time"

	"cairn/storage/errs"
)

// KeysSafety describes how safe the store's encryption keys are: whether they can be used now, which failures would
// lose them, and which of them were never exported.
type KeysSafety struct {
	Made    bool   // there are encryption keys. Without them, nothing is encrypted and nothing can be lost
	Missing string // why this node cannot open the keys now, and what to do; "" if it can. No encrypted object can be read here until then
	// Risks are the failures that would permanently lose keys, the most likely one first. Empty: no single failure does.
	Risks []KeyRisk
	// Exposed describes how one stolen drive would reveal encrypted objects, and how to prevent it; "": it would not.
	Exposed  string
	Exported time.Time // of the last 'cairn keys export' of all keys; zero: never, or not known
	Unsaved  []string  // IDs of master keys that were created or rotated after that
	// SharesNeeded is the same field as in status.Keys.
	SharesNeeded int
}

// riskSystemDisk is the ID of the risk that one failed disk takes both drives and the keys of the others.
const riskSystemDisk = "system-disk"

// KeyRisk is a failure that would permanently lose keys.
type KeyRisk struct {
	ID      string // the same for as long as the risk exists, and for all stores, so that alarms can use it
	Failure string // what would have to fail or be lost, as a noun phrase: "the seal key abcd"
	Loses   string // what would be unreadable then: "all encrypted objects"
	Do      string // the one thing that prevents it, as an instruction
}

// KeysSafety returns how safe the store's encryption keys are. It reads only what this node has in memory and in its
// copy of the metadata, so that every status can call it.
func (c *Core) KeysSafety(ctx context.Context) (out KeysSafety, err error) {
	root, err := c.Keys.Root(ctx)
	if err != nil || !root.Made {
		return out, errs.Wrap(errs.KindOf(err), "keys", "", err)
	}
	out.Made = true
	if !root.Opens {
		out.Missing = "no seal key of this node opens the store's keys: give it the seal key that they are encrypted with (--seal-key-file), or run 'cairn keys import keys.json --passphrase @passphrase.txt' with a saved copy"
		if _, err := c.identityKeys(); err != nil {
			out.Missing = err.Error()
		}
	}
	if out.Exported, out.Unsaved, err = c.exports.of(ctx, c); err != nil {
		return out, err
	}
	exported := !out.Exported.IsZero() && len(out.Unsaved) == 0
	shares := c.shares.state.Load()
	switch {
	case root.Operators && c.cfg.EncryptMetadata: // an export has no keys of metadata
		out.Risks = []KeyRisk{{"seal-key", "your seal key " + root.Fingerprint, "all objects and their metadata", "keep a second copy of the seal key apart from this machine"}}
	case root.Operators && !exported:
		out.Risks = []KeyRisk{{"seal-key", "your seal key " + root.Fingerprint, "all encrypted objects", "run 'cairn keys export keys.json', and keep the file apart from the drives"}}
	case !root.Operators && c.node == nil && shares.here < max(shares.need, 1) && !exported:
		out.Risks = []KeyRisk{{"data-directory", "the data directory " + c.cfg.DataDir, "all encrypted objects", "bring all drives back, so that they can save the keys, or run 'cairn keys export keys.json'"}}
	case !root.Operators && !exported && c.keysOnDrives():
		out.Risks = []KeyRisk{{riskSystemDisk, "the disk with the data directory " + c.cfg.DataDir, "all encrypted objects, although the other drives still have them", "run 'cairn keys export keys.json', and keep the file apart from the drives, or add drives"}}
	}
	if !root.Operators && !exported && c.node == nil && c.dataDir.beside.Load() > 0 {
		out.SharesNeeded = shares.need
	}
	if own, err := c.cfg.SealKeys(); err == nil && len(own) == 0 && shares.drives == 1 {
		out.Exposed = "the store has only one drive, which therefore has the whole key: whoever takes that drive can read all encrypted objects. Use a seal key of your own (docs/keys.md), or three drives or more"
	}
	return out, nil
}

// exports caches the result of kms.Service.Exported as long as the configuration stays the same.
type exports struct {
	last atomic.Pointer[exportsAt]
}

type exportsAt struct {
	mark    uint64
	at      time.Time
	unsaved []string
}

func (e *exports) of(ctx context.Context, c *Core) (time.Time, []string, error) {
	mark, leased := c.Meta.ConfigMark()
	if l := e.last.Load(); l != nil && leased && l.mark == mark {
		return l.at, l.unsaved, nil
	}
	at, unsaved, err := c.Keys.Exported(ctx)
	if err == nil && leased {
		e.last.Store(&exportsAt{mark, at, unsaved})
	}
	return at, unsaved, err
}
