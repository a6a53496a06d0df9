package core

import (
	"context"
	"slices"

	"cairn/cluster/controller"
	"cairn/server/keys/escrow"
	"cairn/storage"
	"cairn/storage/codec/seal"
)

// rewriteRate is the maximum number of tables that are rewritten per second. A table has up to some tens of megabytes.
const rewriteRate = 4

// metadataEncrypter is the worker that rewrites existing metadata files in the form that new ones have. On a node with
// metadata in clear text, it also decides when encryption may begin.
type metadataEncrypter struct {
	c       *Core
	settled bool       // the last step found nothing to do, so resting drives are skipped
	seals   []seal.Key // of the operator, in that step
}

func (*metadataEncrypter) Name() string { return "metadata-encryption" }

func (m *metadataEncrypter) Step(ctx context.Context) (int64, bool, error) {
	c := m.c
	if !c.encrypted.Begun() {
		saved, err := m.saveKey(ctx)
		c.mayConvert.Store(saved && !m.hasFullDrive())
		if c.Controller.Topology().Format < c.encryptsFrom {
			return 0, false, nil
		}
		if !c.mayConvert.Load() {
			return 0, false, err
		}
	}
	seals, _ := c.operatorSealKeys() // the rewrite reports an error if it needs them
	if c.keysRotated.Swap(false) || !m.settled || !slices.Equal(seals, m.seals) {
		c.Controller.WakeDrives(ctx, storage.WakeKeys)
	}
	n, err := c.encrypted.RewriteExcept(c.restsAt)
	m.settled, m.seals = n == 0 && err == nil, seals
	return int64(n), n > 0, err
}

// saveKey reports whether the key that will seal the metadata survives the loss of its file. It generates the node's
// own key if that is needed, and asks for its copies on the drives. These never have the operator's seal key, so that
// needs an export or the operator's word. An export also shows that it is the store's key, and not a mistaken one.
func (m *metadataEncrypter) saveKey(ctx context.Context) (saved bool, err error) {
	c := m.c
	seals, err := c.operatorSealKeys()
	switch {
	case err != nil:
		return false, err
	case len(seals) > 0 && c.cfg.AsksForEncryptedMetadata():
		return true, nil
	case len(seals) > 0:
		return c.Escrow.IsSealKeyExported(ctx)
	}
	key, err := c.localSealKey(escrow.MetadataKey(), true)
	if err != nil {
		return false, err
	}
	saved = c.Escrow.Holds(escrow.MetadataKey().Name, &key)
	if h := c.Runner.Handle(c.Escrow.Name()); h != nil && !saved {
		h.Wake()
	}
	return saved, nil
}

// hasFullDrive reports whether a drive may lack the space for its keys, without which it could not begin a new log.
func (m *metadataEncrypter) hasFullDrive() bool {
	return slices.ContainsFunc(m.c.Controller.DriveStatus(), func(d controller.DriveStatus) bool { return d.Stats.Full })
}
