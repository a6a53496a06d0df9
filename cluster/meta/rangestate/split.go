package rangestate

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// childReplicasMax is the maximum number of replicas that one split creates.
const childReplicasMax = 64

// Born returns the births in the last Apply, in order. Their rows are in its batch. After a Reset it returns none.
func (m *Machine) Born() []topology.Birth { return m.born }

// Births returns all births recorded in the state of r, including old ones.
func (m *Machine) Births(r pebble.Reader) (out []topology.Birth, err error) {
	start := appendGroup(nil, m.group, subChild)
	err = iterate(r, start, prefixEnd(slices.Clone(start)), func(raw []byte, value func() ([]byte, error)) (bool, error) {
		row := &metapb.ChildRow{}
		err := decode(raw, value, row)
		out = append(out, birthOf(row.Group, row.Replicas))
		return true, err
	})
	return out, err
}

func birthOf(child uint64, replicas []*metapb.ChildReplica) topology.Birth {
	b := topology.Birth{Child: topology.GroupID(child)}
	for _, r := range replicas {
		c := topology.ChildReplica{Parent: topology.ReplicaID(r.GetParent()), Child: topology.ReplicaID(r.GetChild()), Voter: r.GetVoter()}
		copy(c.Drive[:], r.GetDrive())
		b.Replicas = append(b.Replicas, c)
	}
	return b
}

// childKey returns the raw key of the ChildRow of a split at this position.
func childKey[K bytestring](group topology.GroupID, bucket uint64, key K) []byte {
	k := appendGroup(nil, group, subChild)
	return append(appendBE64(k, bucket), key...)
}

func appendBE64(b []byte, v uint64) []byte {
	return append(b, byte(v>>56), byte(v>>48), byte(v>>40), byte(v>>32), byte(v>>24), byte(v>>16), byte(v>>8), byte(v))
}

// split moves everything from op.At on to a new range (see the package's comment). A repetition is recognized by the
// ChildRow. It returns Conflict if the range or the configuration of its group has changed; the proposer must then read
// them again.
func (m *Machine) split(e *topology.Entry, op *metapb.SplitOp) (*metapb.RangeResult, error) {
	at := op.GetAt()
	if detail := checkSplit(op); detail != "" {
		return refuse(errs.InvalidArgument, detail), nil
	}
	rowKey := childKey(m.group, at.Bucket, at.Key)
	var old metapb.ChildRow
	if ok, err := m.get(rowKey, &old); err != nil {
		return nil, err
	} else if ok && old.Group == op.Child {
		return m.splitResult(&old), nil
	}
	switch {
	case !e.Birth:
		return refuse(errs.InvalidRequest, "a split must be proposed as one"), nil
	case op.Child == uint64(m.group):
		return refuse(errs.InvalidArgument, "a range cannot be its own child"), nil
	case m.desc.Generation != op.Generation:
		return refuse(errs.Conflict, fmt.Sprintf("the range is at generation %d, not %d", m.desc.Generation, op.Generation)), nil
	case e.Config != op.ConfigIndex:
		return refuse(errs.Conflict, fmt.Sprintf("the group's configuration is that of entry %d, not %d", e.Config, op.ConfigIndex)), nil
	case !contains(&m.bounds, at.Bucket, at.Key) || at.Bucket == m.bounds.startBucket && string(at.Key) == string(m.bounds.startKey):
		return refuse(errs.InvalidArgument, "the range does not hold keys on both sides of the place"), nil
	}
	if err := m.cutBucket(at); err != nil {
		return nil, err
	}
	child := &metapb.RangeDescriptor{Format: 1, Group: op.Child, Start: at, End: m.desc.End, Generation: 1, Parent: uint64(m.group)}
	row := &metapb.ChildRow{Format: 1, Group: op.Child, Start: at, End: m.desc.End, Replicas: op.Replicas}
	m.desc.End = at
	m.desc.Generation++
	m.adoptBounds()
	clear(m.buckets) // some belong to the child now
	m.configChanged()
	if err := m.splitQueues(topology.GroupID(op.Child), boundsOf(child)); err != nil {
		return nil, err
	}
	clock := &metapb.GroupClock{Seq: m.clock.Seq, TimeMs: m.clock.TimeMs, Config: 1, Version: m.clock.Version}
	for _, w := range []struct {
		key []byte
		row encoder
	}{
		{rowKey, row},
		{appendGroup(nil, m.group, subDescriptor), m.desc},
		{appendGroup(nil, topology.GroupID(op.Child), subDescriptor), child},
		{appendGroup(nil, topology.GroupID(op.Child), subClock), clock},
	} {
		if err := m.put(w.key, w.row); err != nil {
			return nil, err
		}
	}
	if err := m.waitForParent(topology.GroupID(op.Child)); err != nil {
		return nil, err
	}
	m.born = append(m.born, birthOf(op.Child, op.Replicas))
	return m.splitResult(row), nil
}

func checkSplit(op *metapb.SplitOp) string {
	at := op.GetAt()
	switch {
	case op.GetChild() <= uint64(topology.SystemGroup):
		return "a split names the group of the child"
	case at.GetBucket() == 0 || len(at.Key) > storage.KeyBytesMax:
		return "a split names a place"
	case len(op.Replicas) == 0 || len(op.Replicas) > childReplicasMax:
		return "a split names the replicas to be born"
	}
	voters := 0
	seen := map[string]bool{}
	for _, r := range op.Replicas {
		if r.GetParent() == "" || r.Child == "" || seen[r.Parent] || seen[r.Child] {
			return "malformed replicas"
		}
		seen[r.Parent], seen[r.Child] = true, true
		if r.Voter {
			voters++
		}
	}
	if voters == 0 {
		return "a range needs a voter"
	}
	return ""
}

// cutBucket writes a row for the child if the split divides a bucket.
func (m *Machine) cutBucket(at *metapb.PosPB) error {
	if len(at.Key) == 0 {
		return nil // between two buckets
	}
	row, err := m.bucketRow(at.Bucket)
	if err != nil || row == nil {
		return err
	}
	m.key = appendRaw(m.key[:0], kindBucket, at.Bucket, at.Key)
	return m.put(m.key, row)
}

func (m *Machine) splitResult(row *metapb.ChildRow) *metapb.RangeResult {
	return &metapb.RangeResult{Ok: true, Ranges: []*metapb.SysGroup{rangeOf(m.desc), childRange(row)}}
}

// rangeOf returns a range in the form used in results, without replicas.
func rangeOf(d *metapb.RangeDescriptor) *metapb.SysGroup {
	return &metapb.SysGroup{Id: d.Group, Start: d.Start, End: d.End, Generation: d.Generation, Absorbed: d.Absorbed}
}

func childRange(row *metapb.ChildRow) *metapb.SysGroup {
	g := &metapb.SysGroup{Id: row.Group, Start: row.Start, End: row.End, Generation: 1}
	for _, r := range row.Replicas {
		g.Replicas = append(g.Replicas, &metapb.SysReplica{Id: r.GetChild(), Drive: r.GetDrive(), Voter: r.GetVoter()})
	}
	return g
}

// elsewhere returns the range itself and, if the key was split off from it, the child that received the key in this
// split.
func elsewhere[K bytestring](
	r pebble.Reader, group topology.GroupID, desc *metapb.RangeDescriptor, bucket uint64, key K,
) ([]*metapb.SysGroup, error) {
	out := []*metapb.SysGroup{rangeOf(desc)}
	it, err := r.NewIter(&pebble.IterOptions{
		LowerBound: appendGroup(nil, group, subChild), UpperBound: append(childKey(group, bucket, key), 0),
	})
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	if it.Last() {
		row := &metapb.ChildRow{}
		if err := decode(it.Key(), it.ValueAndErr, row); err != nil {
			return nil, errors.Join(err, it.Close())
		}
		b := boundsOf(&metapb.RangeDescriptor{Start: row.Start, End: row.End})
		if contains(&b, bucket, key) {
			out = append(out, childRange(row))
		}
	}
	if err := it.Close(); err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	return out, nil
}

// wrongRange returns the rejection of a command on a key outside the bounds. It contains the ranges that elsewhere
// returns.
func (m *Machine) wrongRange(bucket uint64, key []byte) ([]byte, error) {
	res, err := m.wrongRangeResult(bucket, key)
	if err != nil {
		return nil, err
	}
	return m.encode(res)
}

func (m *Machine) wrongRangeResult(bucket uint64, key []byte) (res *metapb.RangeResult, err error) {
	res = refuse(errs.WrongRange, "")
	res.Ranges, err = elsewhere(m.b, m.group, m.desc, bucket, key)
	return res, err
}

// wrongRange returns a reader's error for a key outside the bounds.
func (v *View) wrongRange(op string, bucket uint64, key storage.Key) error {
	ranges, err := elsewhere(v.r, v.group, v.config.desc, bucket, key)
	if err != nil {
		return err
	}
	// Keys may be long and errors are short. The caller knows where the range begins, and does not need the end of the
	// child.
	ranges[0].Start = nil
	for _, child := range ranges[1:] {
		child.End = nil
	}
	b, err := (&metapb.RangeResult{Ranges: ranges}).MarshalVT()
	if err != nil {
		return errs.Wrap(errs.Other, op, "", err)
	}
	return errs.New(errs.WrongRange, op, "", movedPrefix+base64.RawStdEncoding.EncodeToString(b))
}

// Check returns WrongRange unless the position is in the range.
func (v *View) Check(p topology.Pos) error {
	if contains(&v.config.bounds, uint64(p.Bucket), p.Key) {
		return nil
	}
	return v.wrongRange("rangestate.check", uint64(p.Bucket), p.Key)
}

// ---- comparing bounds ----

// checkBounds stores the hash of all data that determines which range a key belongs to. It is the same on all replicas
// unless one of them has a wrong state.
func (m *Machine) checkBounds(cmd *metapb.RangeCommand, op *metapb.CheckBoundsOp) (*metapb.RangeResult, error) {
	if n := len(op.GetVoters()); n == 0 || n > childReplicasMax {
		return refuse(errs.InvalidArgument, "a check names the voters"), nil
	}
	h := sha256.New()
	for _, row := range []interface{ MarshalVT() ([]byte, error) }{m.desc, &m.clock} {
		b, err := row.MarshalVT()
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(h, "%d:", len(b))
		h.Write(b)
	}
	start := appendGroup(nil, m.group, subChild)
	err := m.iterate(start, prefixEnd(slices.Clone(start)), func(raw []byte, value func() ([]byte, error)) (bool, error) {
		v, err := value()
		fmt.Fprintf(h, "%d:%s%d:%s", len(raw), raw, len(v), v)
		return true, err
	})
	if err != nil {
		return nil, err
	}
	row := &metapb.CheckRow{Format: 1, Check: cmd.Id, Hash: h.Sum(nil), Voters: op.Voters}
	return &metapb.RangeResult{Ok: true}, m.put(appendGroup(nil, m.group, subCheck), row)
}

// judgeBounds records the hash of a voter, and stops this replica permanently if most voters have the same hash and
// this replica has another one.
func (m *Machine) judgeBounds(op *metapb.JudgeBoundsOp) (*metapb.RangeResult, error) {
	var row metapb.CheckRow
	key := appendGroup(nil, m.group, subCheck)
	if _, err := m.get(key, &row); err != nil {
		return nil, err
	}
	switch {
	case string(row.Check) != string(op.GetCheck()):
		return refuse(errs.Conflict, "another check came in between"), nil
	case !slices.Contains(row.Voters, op.Replica) || slices.ContainsFunc(row.Found, func(f *metapb.JudgeBoundsOp) bool { return f.GetReplica() == op.Replica }):
		return &metapb.RangeResult{Ok: true}, nil
	}
	row.Found = append(row.Found, op)
	same := 0
	for _, f := range row.Found {
		if string(f.GetHash()) == string(op.Hash) {
			same++
		}
	}
	if same > len(row.Voters)/2 && string(row.Hash) != string(op.Hash) {
		return nil, errs.Newf(errs.Corrupt, "rangestate.apply", fmt.Sprintf("group %d", m.group), "the range's bounds are not those of most other replicas")
	}
	return &metapb.RangeResult{Ok: true}, m.put(key, &row)
}

// LastCheck returns the last CheckBounds of the group in r, or an empty row if there was none.
func LastCheck(r pebble.Reader, group topology.GroupID) (*metapb.CheckRow, error) {
	row := &metapb.CheckRow{}
	_, err := getRow(r, appendGroup(nil, group, subCheck), row)
	return row, err
}
