package core

import (
	"context"

	"cairn/server/events"
	"cairn/server/events/delivery"
	"cairn/server/keys/escrow"
	"cairn/server/status"
	"cairn/storage/codec/seal"
)

// makeEvents creates the part that delivers events.
func (c *Core) makeEvents(tune *Tuning) *events.Events {
	return events.New(events.Config{
		Runner: c.Runner, Meta: c.Meta, Groups: c.Groups, Nodes: c, Opener: c.targetOpener(tune), Kinds: c.env.Kinds, Keys: targetKeys{c},
		Node: string(c.nodeID()), Now: c.env.Now, Logger: c.env.Logger,
		Retention: c.cfg.EventsRetention, RetainBytes: int64(c.cfg.EventsRetainBytes),
	})
}

// targetOpener returns what opens the targets of events and audit trails.
func (c *Core) targetOpener(tune *Tuning) delivery.Opener {
	if tune.OpenTarget != nil {
		return c.gatedOpener(delivery.OpenerFunc(tune.OpenTarget))
	}
	return c.gatedOpener(events.Opener{Kinds: c.env.Kinds, Keys: targetKeys{c}})
}

// EventWorkers returns what all nodes have done for event targets.
func (c *Core) EventWorkers(ctx context.Context) (out []status.EventWorker) {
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

// targetKeys implements events.Keys.
type targetKeys struct{ c *Core }

// SealKey implements events.Keys.
func (k targetKeys) SealKey(create bool) (seal.Key, error) { return k.c.eventKey(create) }

// FormerKeys implements events.Keys.
func (k targetKeys) FormerKeys() []seal.Key {
	keys := k.c.Escrow.FormerKeys(escrow.EventsKey().Name, eventKeyLabel)
	if k.c.node == nil {
		return keys
	}
	keys = append(k.c.node.eventKeys()[1:], keys...)
	if own, err := k.c.localSealKey(escrow.EventsKey(), false); err == nil { // this node was a single-node store
		keys = append(keys, own)
	}
	return keys
}
