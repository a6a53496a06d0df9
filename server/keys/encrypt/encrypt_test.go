package encrypt

import (
	"context"
	"errors"
	"slices"
	"testing"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/pins"
	"cairn/storage/topology"
)

// startingNode has one unencrypted version in its first range, and cannot read it.
type startingNode struct {
	Meta
	led      []topology.GroupID
	notReady int // scans that fail before the node serves its ranges
}

func (n *startingNode) Ranges() []topology.GroupID { return slices.Clone(n.led) }

func (*startingNode) Topology() *topology.Topology { return &topology.Topology{} }

func (*startingNode) InSession() bool { return true }

func (*startingNode) Config(context.Context) (uint64, error) { return 1, nil }

func (*startingNode) ToEncrypt(context.Context) ([]Bucket, error) {
	return []Bucket{{ID: 1, Name: "docs"}}, nil
}

func (*startingNode) Garbage(context.Context, topology.GroupID) (Garbage, error) {
	return Garbage{}, nil
}

func (*startingNode) Rewrite(context.Context, *metapb.RewriteDataOp) error { return nil }

func (*startingNode) Version(context.Context, storage.BucketID, storage.Key, storage.Seq) (*metapb.ObjectRow, error) {
	return nil, errors.New("unreadable")
}

func (n *startingNode) Scan(_ context.Context, g topology.GroupID, _ storage.BucketID, _ *rangestate.LifecyclePos, _ int,
	_ func(int64), row func(*rangestate.LifecycleRow) bool) (*rangestate.LifecyclePos, error) {
	if n.notReady--; n.notReady >= 0 {
		return nil, errs.New(errs.NotLeader, "scan", "", "")
	}
	if g == topology.FirstRange {
		row(&rangestate.LifecycleRow{Key: []byte("k"), Object: &metapb.ObjectRow{Seq: 1}})
	}
	return nil, nil
}

func TestClearTextStaysReportedWhileLeadersChange(t *testing.T) {
	for name, notReady := range map[string]int{"another range is gained": 0, "a scan is interrupted": 1} {
		node := &startingNode{led: []topology.GroupID{topology.FirstRange}, notReady: notReady}
		w := New(Config{Meta: node, Pins: &pins.Registry{}, Cluster: node})
		for step := range 6 {
			if step == 3 {
				node.led = append(node.led, topology.FirstRange+1)
			}
			if _, _, err := w.Step(t.Context()); err != nil {
				t.Fatal(err)
			}
			if s := w.Status()[0]; s.Failed != 1 && (!s.Walking || step > 0) {
				t.Errorf("%s, step %d: got %+v, want the version to be reported", name, step, s)
			}
		}
	}
}
