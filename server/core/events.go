package core

import (
	"context"

	"cairn/proto/metapb"
	"cairn/server/events"
	"cairn/server/events/target"
	"cairn/server/events/target/catalog"
	"cairn/server/keys/escrow"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// makeEvents creates the part that delivers events. open opens event targets; nil: as they are configured.
func (c *Core) makeEvents(open func(*metapb.SysTarget) (target.Target, error)) *events.Events {
	if open == nil {
		open = c.openTarget
	}
	return events.New(events.Config{
		Runner: c.Runner,
		Meta:   c.Meta, Led: ranges{c.Meta, c.Groups}.Ranges, Bucket: c.Meta.BucketNamed, Workers: c.eventWorkers,
		Open: open, Kinds: c.env.Kinds, Key: c.eventKey, Unseal: c.unsealTarget,
		Node: string(c.nodeID()), Now: c.env.Now, Time: c.Groups.Time, Logger: c.env.Logger, Retention: c.cfg.EventsRetention, RetainBytes: int64(c.cfg.EventsRetainBytes),
	})
}

// eventWorkers returns what all nodes have done for event targets.
func (c *Core) eventWorkers(ctx context.Context) (out []status.EventWorker) {
	for id, l := range c.looks(ctx, c.Controller.Topology()) {
		if l.Lost != "" {
			out = append(out, status.EventWorker{Node: string(id), Error: "no answer: " + l.Lost})
		}
		out = append(out, l.Events...)
	}
	return out
}

// eventKeyLabel distinguishes the key from others that are derived from the same secret.
const eventKeyLabel = "cairn: secrets of event targets, 1"

// eventKey returns the key that seals the targets' secrets. For a cluster, see eventKeys. A single-node store generates
// a key, if make is set, and stores it in its data directory. NotFound: there is none yet.
func (c *Core) eventKey(make bool) (seal.Key, error) {
	if c.node != nil {
		return c.node.eventKeys()[0], nil
	}
	return c.localSealKey(escrow.EventsKey(), make)
}

// eventKeys returns keysOf for the targets' secrets. A cluster without TLS has no secret of its own, so that key only
// prevents them from being read in passing. There, keys from the operator's seal keys come first.
func (n *node) eventKeys() []seal.Key {
	var own []seal.Key
	for i := range n.operatorKeys {
		own = append(own, escrow.DeriveKey(n.operatorKeys[i][:], eventKeyLabel))
	}
	if len(own) == 0 || n.c.Controller == nil {
		return append(n.keysOf(eventKeyLabel), own...)
	}
	return append(own, n.keysOf(eventKeyLabel)...)
}

// keysOf returns the key that currently seals what the label names and, while the cluster CA is being replaced, the
// previous one, too.
func (n *node) keysOf(label string) (keys []seal.Key) {
	secrets := [][]byte{[]byte("store " + n.storeID)}
	if n.identity.Load() != nil {
		secrets = n.sealKeys()
	}
	for _, secret := range secrets {
		keys = append(keys, escrow.DeriveKey(secret, label))
	}
	return keys
}

// unsealFormer opens the secrets of a target that were sealed with a former key, because the CA is being replaced or
// the metadata was restored from an old backup.
func (c *Core) unsealFormer(t *metapb.SysTarget) (secrets map[string]string, err error) {
	keys := c.Escrow.FormerKeys(escrow.EventsKey().Name, eventKeyLabel)
	if c.node != nil {
		keys = append(c.node.eventKeys()[1:], keys...)
		if k, err := c.localSealKey(escrow.EventsKey(), false); err == nil { // this node was a single-node store
			keys = append(keys, k)
		}
	}
	err = errs.New(errs.Corrupt, "seal key", t.Name, "no key of this store opens the secrets of the target: set it up again with --replace")
	for _, key := range keys {
		if secrets, kerr := catalog.Unseal(key, t); kerr == nil {
			return secrets, nil
		}
	}
	return nil, err
}

// unsealTarget returns the secrets of a target, whichever key of this store has sealed them.
func (c *Core) unsealTarget(t *metapb.SysTarget) (map[string]string, error) {
	if len(t.Secrets) == 0 {
		return nil, nil
	}
	key, err := c.eventKey(false)
	if err != nil {
		return nil, err
	}
	if secrets, err := catalog.Unseal(key, t); err == nil {
		return secrets, nil
	}
	return c.unsealFormer(t)
}

// openTarget opens a target as it is configured. It returns nil for the kind log.
func (c *Core) openTarget(t *metapb.SysTarget) (target.Target, error) {
	secrets, err := c.unsealTarget(t)
	if err != nil {
		return nil, err
	}
	return c.env.Kinds.Open(t, secrets)
}
