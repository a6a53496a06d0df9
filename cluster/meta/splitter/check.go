package splitter

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Comparison of bounds (design rule 13): the leader makes all replicas hash their bounds at one index. Each process
// reports the results of its replicas with a command. A replica stops if it learns that most voters have another
// result.

// check begins a comparison.
func (s *Splitter) check(ctx context.Context, g topology.GroupID) error {
	_, members, err := s.cfg.Host.Configuration(g)
	if err != nil {
		return err
	}
	op := &metapb.CheckBoundsOp{}
	for _, m := range members {
		if m.Voter {
			op.Voters = append(op.Voters, string(m.ID))
		}
	}
	_, err = s.cfg.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_CheckBounds{CheckBounds: op}})
	return err
}

// tell proposes the results of the local replicas in the last check, once.
func (s *Splitter) tell(ctx context.Context, g topology.GroupID, t *tally) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var news []*metapb.JudgeBoundsOp
	told := map[topology.ReplicaID]string{} // without replicas that are gone
	err := s.cfg.Host.EachReplica(g, func(id topology.ReplicaID, r pebble.Reader) error {
		row, err := rangestate.LastCheck(r, g)
		if err != nil || len(row.Check) == 0 {
			return err
		}
		if t.told[id] == string(row.Check) {
			told[id] = t.told[id]
		} else {
			news = append(news, &metapb.JudgeBoundsOp{Check: row.Check, Hash: row.Hash, Replica: string(id)})
		}
		return nil
	})
	if errs.Is(err, errs.Unavailable) {
		return nil // it is stopping
	}
	if err != nil {
		return err
	}
	t.told = told
	for _, op := range news {
		_, err = s.cfg.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_JudgeBounds{JudgeBounds: op}})
		if err != nil && !errs.Is(err, errs.Conflict) {
			return err
		}
		told[topology.ReplicaID(op.Replica)] = string(op.Check)
	}
	return nil
}
