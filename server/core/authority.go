package core

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/net/pki"
	"cairn/proto/metapb"
	"cairn/server/events"
	"cairn/server/events/target/catalog"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// The cluster CA is replaced in steps that the system group records, so that a node that is killed finds what is left
// to do:
//
//  1. One command replaces the old CA with the new one, for which the old one vouches. From then on, nodes trust both.
//  2. Each node gets a certificate from the new CA, reconnects, and is removed from the list of waiting nodes.
//  3. When no available node is waiting any longer, nodes can use certificates of the old CA only to renew them.
//  4. When no node at all is waiting, because the last ones have returned or were removed, the old CA is forgotten.
const (
	changeoverEvery = time.Second      // while there is something to do; otherwise, changes of the topology wake changeover
	changeoverRest  = 10 * time.Second // before the last step: a secret that was sealed with the old key may still be in transit
)

// setIdentity makes this node use a certificate from now on.
func (n *node) setIdentity(id *pki.Identity) {
	id.Succeeded = n.needsAnother
	if n.c.Controller != nil {
		if known, err := id.Knowing(n.c.Controller.Topology().Authority); err == nil {
			id = known
		}
	}
	n.identity.Store(id)
}

// needsAnother makes the renewer request a certificate from the current CA.
func (n *node) needsAnother() {
	select {
	case n.replaced <- struct{}{}:
	default:
	}
}

// changeover does this node's part in replacing the CA until ctx ends. On the leader of the system group, it also takes
// the steps that concern the whole cluster.
func (n *node) changeover(ctx context.Context) {
	changed, end := n.c.Controller.Subscribe()
	defer end()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var done time.Time // since when no node has been waiting, as far as this process has led
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-timer.C:
		}
		more, err := n.changeOver(ctx, n.c.Controller.Topology(), &done)
		worker.Report(ctx, err)
		if err != nil && ctx.Err() == nil {
			n.c.env.Logger.Debug("certificate authority not replaced yet, will retry", "err", err)
		}
		if more {
			timer.Reset(changeoverEvery)
		}
	}
}

// changeOver does one pass of changeover. It returns false if there is nothing to do until the topology changes.
func (n *node) changeOver(ctx context.Context, t *topology.Topology, done *time.Time) (more bool, err error) {
	a, id := t.Authority, n.identity.Load()
	known, err := id.Knowing(a)
	if err != nil {
		return true, err
	}
	n.identity.CompareAndSwap(id, known) // an identity that was set meanwhile knows it, too
	if own, ahead := known.Ahead(); ahead && t.Version > 0 {
		*done = time.Time{}
		return true, n.recordAgain(ctx, own)
	}
	if a == nil || len(a.Before) == 0 {
		*done = time.Time{}
		err := n.forgetBefore()
		return err != nil, err
	}
	if err := n.renewed(ctx, a); err != nil || !n.c.Controller.LeadsSystem() {
		return true, err
	}
	if len(a.Waiting) > 0 || done.IsZero() {
		*done = time.Now()
	}
	return true, n.leadChangeover(ctx, a, time.Since(*done) >= changeoverRest)
}

// recordAgain records this node's CA in the system group again, if the system group was permanently set back to before
// that CA ('cairn recover'). If only the copy on this node is behind, the command is rejected.
func (n *node) recordAgain(ctx context.Context, own pki.Record) error {
	row, err := n.c.Controller.Authority()
	if err != nil || bytes.Equal(row.Certificate, own.Certificate) {
		return err
	}
	if len(row.Before) > 0 {
		if err := n.endOlder(ctx, row); err != nil {
			return err
		}
	}
	if err = n.c.Controller.RotateAuthority(ctx, own, row.Sealed); err == nil {
		n.c.env.Logger.Warn("metadata had the previous certificate authority, recorded the current one again")
	}
	return err
}

// endOlder completes the replacement of a CA, if the system group was set back to the middle of it. The replacement was
// completed long ago, and the nodes that it waits for have newer certificates. If only the copy on this node is behind,
// the commands are rejected.
func (n *node) endOlder(ctx context.Context, row *metapb.SysCA) error {
	var steps []*metapb.StepCAOp
	for _, id := range row.Waiting {
		steps = append(steps, &metapb.StepCAOp{Renewed: id})
	}
	for _, step := range append(steps, &metapb.StepCAOp{OnlyRenew: true}, &metapb.StepCAOp{End: true}) {
		step.Certificate = row.Certificate
		if err := n.c.Controller.StepAuthority(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

// forgetBefore makes this node stop trusting the previous CA, even if an old copy of the topology still has it.
func (n *node) forgetBefore() error {
	n.saving.Lock()
	defer n.saving.Unlock()
	id, ended := n.identity.Load().Over()
	if !ended {
		return nil
	}
	return n.writeIdentity(id)
}

// renewed ensures that this node has a certificate of the current CA, uses it everywhere, and is recorded as renewed.
func (n *node) renewed(ctx context.Context, a *topology.Authority) error {
	if n.identity.Load().Replaced() {
		n.needsAnother()
		return nil
	}
	if err := n.client.Refresh(ctx, a.OnlyRenews); err != nil || !slices.Contains(a.Waiting, n.self) || !bytes.Equal(n.identity.Load().CA(), a.Certificate) {
		return err
	}
	return n.c.Controller.StepAuthority(ctx, &metapb.StepCAOp{Certificate: a.Certificate, Renewed: string(n.self)})
}

// leadChangeover takes the steps that concern the whole cluster.
func (n *node) leadChangeover(ctx context.Context, a *topology.Authority, rested bool) error {
	t := n.c.Controller.Topology()
	op := &metapb.StepCAOp{Certificate: a.Certificate}
	if !a.OnlyRenews {
		if slices.ContainsFunc(a.Waiting, func(id topology.NodeID) bool { return t.Nodes[id].State == topology.NodeActive }) {
			return nil
		}
		n.c.env.Logger.Info("all available nodes have certificates of the new authority, accepting old ones for renewal only", "waiting", a.Waiting)
		op.OnlyRenew = true
		return n.c.Controller.StepAuthority(ctx, op)
	}
	var err error
	if op.Targets, err = n.resealTargets(ctx); err != nil {
		return err
	}
	if err := n.c.Identities.Reseal(ctx); err != nil {
		return err
	}
	if err := n.c.Keys.Reseal(ctx); err != nil {
		return err
	}
	if op.End = len(a.Waiting) == 0 && rested && len(op.Targets) == 0; op.End {
		n.c.env.Logger.Info("old certificate authority no longer trusted")
	} else if len(op.Targets) == 0 {
		return nil
	}
	return n.c.Controller.StepAuthority(ctx, op)
}

// resealMax is the maximum number of event targets that one command changes.
const resealMax = 32

// resealTargets returns event targets whose secrets are still sealed with the previous key, sealed with the current
// one. It returns at most resealMax of them.
func (n *node) resealTargets(ctx context.Context) (changed []*metapb.SysTarget, err error) {
	keys := n.eventKeys()
	if len(keys) < 2 {
		return nil, errs.New(errs.Unavailable, "authority", "", "the seal key before cannot be read now")
	}
	var targets []*metapb.SysTarget
	if err := n.c.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		targets, err = r.Targets()
		return err
	}); err != nil {
		return nil, err
	}
	for _, t := range targets {
		if _, err := catalog.Unseal(keys[0], t); err == nil || len(changed) == resealMax {
			continue
		}
		secrets, err := events.UnsealFormer(targetKeys{n.c}, t)
		if err != nil {
			continue // sending to the target reports the error
		}
		t = &metapb.SysTarget{Name: t.Name, Kind: t.Kind, Generation: t.Generation}
		for name, secret := range secrets {
			t.Secrets = append(t.Secrets, &metapb.SealedKV{Name: name, Sealed: catalog.Seal(keys[0], t.Name, name, secret)})
		}
		slices.SortFunc(t.Secrets, func(a, b *metapb.SealedKV) int { return strings.Compare(a.Name, b.Name) })
		changed = append(changed, t)
	}
	return changed, nil
}

// sealKeys returns the keys that seal the CA: the current one and, while the CA is being replaced, the previous one.
func (n *node) sealKeys() [][]byte {
	id := n.identity.Load()
	ca, err := id.Open(n.authorityHere())
	if err != nil {
		return [][]byte{id.Seal[:]}
	}
	keys := [][]byte{ca.Seal[:]}
	if ca.Before != nil {
		keys = append(keys, ca.Before[:])
	}
	return keys
}

// authorityHere returns the CA from this node's copy of the system group, or the zero Record if there is none.
func (n *node) authorityHere() pki.Record {
	if n.c.Controller == nil {
		return pki.Record{}
	}
	row, err := n.c.Controller.Authority()
	if err != nil {
		return pki.Record{}
	}
	return controller.RecordOf(row)
}

// RotateAuthority starts replacing the CA of the cluster's nodes. The other steps follow automatically. Errors:
// InvalidRequest if there is no CA, Conflict if it cannot be replaced now, Unavailable if this node does not know its
// current state.
func (c *Core) RotateAuthority(ctx context.Context) error {
	const op = "authority"
	refuse := func(kind errs.Kind, detail string) error { return errs.New(kind, op, "", detail) }
	if c.node == nil {
		return refuse(errs.InvalidRequest, "this server is not a node of a cluster: it has no certificate authority")
	}
	n, t := c.node, c.Controller.Topology()
	id := n.identity.Load()
	switch {
	case id == nil:
		return refuse(errs.InvalidRequest, "the nodes of this cluster communicate without TLS (--cluster-plaintext): there is no certificate authority")
	case t.Authority != nil && len(t.Authority.Before) > 0:
		return errs.Newf(errs.Conflict, op, "", "the certificate authority is being replaced already, and waits for %v: 'cairn status' shows the progress. Start those nodes, or remove them ('cairn cluster leave NODE')", t.Authority.Waiting)
	}
	if now := n.now(); id.Early(now) { // otherwise, the new CA would expire early, or have expired already
		return refuse(errs.Conflict, "this node's clock says "+now.UTC().Format(time.DateOnly)+", and its certificate begins later: set the clock (NTP), or ask another node")
	}
	if _, ahead := id.Ahead(); ahead {
		return refuse(errs.Unavailable, "this node does not know the progress of the certificate authority's replacement yet: try again in a moment")
	}
	row, err := c.Controller.Authority()
	if err != nil {
		return errs.Newf(errs.Unavailable, op, "", "this node has no copy of the certificate authority: ask another one (%v)", err)
	}
	ca, err := id.Open(controller.RecordOf(row))
	if err != nil {
		return err
	}
	next, err := ca.Succeed(ca.Seal, n.now())
	if err != nil {
		return err
	}
	return c.Controller.RotateAuthority(ctx, next.Record, row.Sealed)
}
