package sysstate

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// authority reads the row of the certificate authority in order to change it.
func (t *tx) authority() (*metapb.SysCA, error) {
	cur := &metapb.SysCA{}
	ok, err := get(t.b, key(kindCA), cur)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return nil, refuse(errs.InvalidRequest, "this cluster has no certificate authority")
	case t.store.StoreFormat < uint32(topology.Format2):
		return nil, refuse(
			errs.Conflict,
			"the store has format %d still, and its certificate authority can be replaced from format %d on: "+
				"'cairn cluster finalize', then try again",
			max(t.store.StoreFormat, 1),
			topology.Format2,
		)
	}
	return cur, nil
}

const replacedMeanwhile = "the cluster's certificate authority was replaced meanwhile"

// rotateCA begins to replace the certificate authority. From this command on, the new one signs.
func (t *tx) rotateCA(op *metapb.RotateCAOp) error {
	next := op.GetNext()
	cur, err := t.authority()
	switch {
	case err != nil:
		return err
	case next.SizeVT() > sealedBytesMax || len(next.GetSealed()) == 0 || len(next.Certificate) == 0 || len(next.Before) == 0 || len(next.Handover) == 0 || len(next.NextKey) == 0 || len(next.KeyBefore) == 0:
		return refuse(errs.InvalidArgument, "the new certificate authority is not whole, or larger than %d bytes", sealedBytesMax)
	case !bytes.Equal(cur.Sealed, op.IfSealed):
		return refuse(errs.Conflict, replacedMeanwhile)
	case len(cur.Before) > 0:
		return refuse(errs.Conflict, "the certificate authority is being replaced already, and waits for nodes: %v", cur.Waiting)
	}
	next = proto.CloneOf(next)
	next.Format, next.OnlyRenews, next.Waiting = 1, false, nil
	err = rows(t.b, kindNode, newNode, func(n *metapb.SysNode) error {
		if n.State != uint32(topology.NodeRemoved) {
			next.Waiting = append(next.Waiting, n.Id)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Tokens pin the authority under which they were created.
	var tokens [][]byte
	err = rows(t.b, kindToken, func() *metapb.SysToken { return &metapb.SysToken{} }, func(tok *metapb.SysToken) error {
		if tok.UsedBy == "" {
			tokens = append(tokens, tokenKey(tok.Id))
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, k := range tokens {
		if err := t.b.Delete(k, nil); err != nil {
			return err
		}
	}
	t.moved = true
	return put(t.b, key(kindCA), next)
}

// stepCA continues the replacement of the certificate authority.
func (t *tx) stepCA(op *metapb.StepCAOp) error {
	ca, err := t.authority()
	switch {
	case err != nil:
		return err
	case !bytes.Equal(ca.Certificate, op.GetCertificate()):
		return refuse(errs.Conflict, replacedMeanwhile)
	case len(ca.Before) == 0:
		return nil // already finished
	}
	for _, g := range op.Targets {
		if detail := checkTarget(g); detail != "" {
			return refuse(errs.InvalidArgument, "target %s: %s", g.GetName(), detail)
		}
	}
	was := proto.CloneOf(ca)
	ca.Waiting = slices.DeleteFunc(ca.Waiting, func(id string) bool { return id == op.Renewed })
	if op.OnlyRenew {
		for _, id := range ca.Waiting {
			n, err := t.node(id)
			if err != nil {
				return err
			}
			if n != nil && n.State == uint32(topology.NodeActive) {
				return refuse(errs.Conflict, "node %s has no certificate of the new authority yet", id)
			}
		}
		ca.OnlyRenews, ca.NextKey = true, nil
	}
	if op.End {
		if len(ca.Waiting) > 0 || !ca.OnlyRenews {
			return refuse(errs.Conflict, "nodes have no certificates of the new authority yet: %v", ca.Waiting)
		}
		ca.Before, ca.Handover, ca.NextKey, ca.KeyBefore, ca.OnlyRenews = nil, nil, nil, nil, false
	}
	if err := t.sealAnew(op.Targets); err != nil || proto.Equal(ca, was) {
		return err
	}
	t.moved = true
	return put(t.b, key(kindCA), ca)
}

// forgetCertificate ends the wait for a new certificate of a node that is removed.
func (t *tx) forgetCertificate(node string) error {
	ca := &metapb.SysCA{}
	if _, err := get(t.b, key(kindCA), ca); err != nil {
		return err
	}
	i := slices.Index(ca.Waiting, node)
	if i < 0 {
		return nil
	}
	ca.Waiting = slices.Delete(ca.Waiting, i, i+1)
	return put(t.b, key(kindCA), ca)
}

// CARow returns the row of the cluster's certificate authority, or NotFound if there is none.
func CARow(r pebble.Reader) (*metapb.SysCA, error) {
	c := &metapb.SysCA{}
	ok, err := get(r, key(kindCA), c)
	if err == nil && !ok {
		err = errs.New(errs.NotFound, "sysstate", "certificate authority", "this cluster has none")
	}
	return c, err
}

// publicCA returns the public part of the row, or nil if the authority was never replaced.
func publicCA(r pebble.Reader) (*metapb.SysCA, error) {
	c := &metapb.SysCA{}
	if _, err := get(r, key(kindCA), c); err != nil || len(c.Certificate) == 0 {
		return nil, err
	}
	c.Sealed, c.NextKey, c.KeyBefore = nil, nil, nil
	return c, nil
}

func authorityFromRow(c *metapb.SysCA) *topology.Authority {
	if c == nil {
		return nil
	}
	a := &topology.Authority{Certificate: c.Certificate, Before: c.Before, Handover: c.Handover, OnlyRenews: c.OnlyRenews}
	for _, id := range c.Waiting {
		a.Waiting = append(a.Waiting, topology.NodeID(id))
	}
	return a
}
