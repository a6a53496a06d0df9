package checker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/verify"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// verifier provides the metadata plane to the checker, for one run.
type verifier struct {
	repair.Referrer
	c       *Checker
	repairs bool
	keys    *keySamples
	buckets bucketRows
	offsite *offsite.Verification // is given the data of each row; may be nil
	outage  atomic.Bool           // a group has no quorum, see limit
}

func (c *Checker) newVerifier(repairs bool) *verifier {
	return &verifier{Referrer: c.Refers, c: c, repairs: repairs, keys: newKeySamples()}
}

// walkTries is how often reading a range that has no leader is tried. Each attempt takes seconds.
const walkTries = 4

// Walk implements verify.Meta.
func (v *verifier) Walk(ctx context.Context, at topology.Pos, fn func(*rangestate.Item) error) (out *verify.Range, err error) {
	backoff := retry.Backoff{Min: time.Second, Max: time.Minute}
	for range walkTries {
		var begun bool
		if out, begun, err = v.walkOnce(ctx, at, fn); err == nil || begun || errs.Is(err, errs.Conflict) || ctx.Err() != nil || v.outage.Load() {
			return out, err
		}
		backoff.Wait(ctx)
	}
	if verify.Unreachable(err) {
		v.outage.Store(true)
	}
	return out, err
}

// walkOnce reads a range; begun reports whether fn was called.
func (v *verifier) walkOnce(
	ctx context.Context, at topology.Pos, fn func(*rangestate.Item) error,
) (out *verify.Range, begun bool, err error) {
	g, err := v.rangeFrom(ctx, at)
	if err != nil {
		return nil, false, err
	}
	out = &verify.Range{Group: g}
	x := rangestate.NewExaminer(func(what, why string) { out.Faults = append(out.Faults, verify.Fault{What: what, Why: why}) })
	rows := bucketRows{}
	err = v.c.Exporter.EachRow(ctx, g, func(key, value []byte) error {
		it := x.Row(key, value)
		if it == nil {
			return nil
		}
		begun = true
		v.keys.add(it)
		rows.add(it)
		if v.offsite != nil {
			v.offsite.Add(dataOf(it))
		}
		return fn(it)
	})
	if err == nil {
		err = x.End()
	}
	if err != nil {
		return nil, begun, err
	}
	view := x.Info()
	if out.Bounds = view.Bounds; out.Bounds.Start != at {
		return nil, begun, errs.Newf(errs.Conflict, "verify", "", "range %d does not begin where the one before ends; run it again", g)
	}
	out.TimeMS, out.Parent, out.Children, out.Over = view.TimeMS, topology.GroupID(x.Descriptor.Parent), x.Children, x.Over
	v.buckets.addRange(out.Bounds, rows)
	return out, true, nil
}

// Limits for comparing replicas that differ and were read at different indexes.
const (
	compareTries = 3
	compareAhead = 16 // entries, in the first try; a busy group may need more
	noOpInterval = 20 * time.Millisecond
)

// moveWait is the time in which every node's topology shows that a replica has joined or left its group.
const moveWait = 2 * time.Second

// Replicas implements verify.Meta. Nodes respond at different moments, so a replica that joins or leaves its group
// during the comparison can seem to be missing. Such groups are compared again after the move.
func (v *verifier) Replicas(ctx context.Context) ([]verify.Replica, error) {
	members := map[topology.GroupID][]verify.Replica{}
	groups := slices.Collect(maps.Keys(v.c.Controller.Topology().Groups))
	wanted := v.c.wantedVoters()
	lacksVoters := func(g topology.GroupID) bool {
		return len(members[g]) > 0 && verify.CountVoters(members[g]) < wanted && v.c.Controller.Topology().AllDrivesUp()
	}
	for try := 1; ; try++ {
		before := v.c.Controller.Topology()
		var incomplete []topology.GroupID
		for _, g := range groups {
			var err error
			if members[g], err = v.members(ctx, g); err != nil {
				return nil, err
			}
			if lacksVoters(g) || slices.ContainsFunc(members[g], func(r verify.Replica) bool { return r.Err != nil }) {
				incomplete = append(incomplete, g)
			}
		}
		if len(incomplete) == 0 || try == compareTries {
			return slices.Concat(slices.Collect(maps.Values(members))...), nil
		}
		if !retry.Sleep(ctx, moveWait) {
			return nil, ctx.Err()
		}
		after := v.c.Controller.Topology()
		groups = slices.DeleteFunc(incomplete, func(g topology.GroupID) bool {
			// A new replica is recorded before it is created, and has no vote until it has caught up.
			joining := slices.ContainsFunc(members[g], func(r verify.Replica) bool { return r.Err != nil && !r.Voter })
			return !joining && !lacksVoters(g) && slices.Equal(before.Groups[g].Replicas, after.Groups[g].Replicas)
		})
	}
}

// wantedVoters returns the number of voters that the controller gives each group.
func (c *Checker) wantedVoters() (n int) {
	for _, r := range plan.IdealReplicas(c.Controller.Topology(), c.Voters) {
		if r.Voter {
			n++
		}
	}
	return n
}

// members returns the members of a group with their hashes. A group that has been merged has none.
func (v *verifier) members(ctx context.Context, g topology.GroupID) (out []verify.Replica, err error) {
	contents, err := v.hashReplicas(ctx, g)
	if v.c.Controller.Topology().Merged(g) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, c := range fillFromRecord(contents, v.c.Controller.Topology().Groups[g].Replicas) {
		if !c.Member {
			continue
		}
		r := verify.Replica{Group: g, ID: c.ID, Drive: c.Drive, Voter: c.Voter, Applied: c.Applied, Hash: c.Hash, Err: c.Err}
		catchingUp := c.State == multiraft.ReplicaRunning && !c.Voter // the report lists it as not checked
		switch {
		case c.Hash != nil || r.Err != nil || catchingUp:
		case c.State == multiraft.ReplicaAway:
			r.Err = errs.Newf(errs.Unavailable, "", "", "the replica %s is away", c.ID)
		default:
			r.Err = fmt.Errorf("the replica %s is %s", c.ID, c.State)
		}
		out = append(out, r)
	}
	if majorityAbsent(out) {
		v.outage.Store(true)
	}
	return out, nil
}

// fillFromRecord adds what hosts cannot report. They know only the drives that they have opened, and the members of a
// group only while one of its replicas runs.
func fillFromRecord(contents []multiraft.Content, recorded []topology.Replica) []multiraft.Content {
	has := func(state multiraft.ReplicaState) bool {
		return slices.ContainsFunc(contents, func(c multiraft.Content) bool { return c.State == state })
	}
	stopped := !has(multiraft.ReplicaRunning) && (has(multiraft.ReplicaFailed) || has(multiraft.ReplicaLost))
	for _, r := range recorded {
		i := slices.IndexFunc(contents, func(c multiraft.Content) bool { return c.ID == r.ID })
		if i < 0 {
			i = len(contents)
			contents = append(contents, multiraft.Content{ID: r.ID, State: multiraft.ReplicaAway})
		}
		c := &contents[i]
		c.Drive = cmp.Or(c.Drive, r.Drive)
		if stopped {
			c.Member, c.Voter = true, r.Voter
		}
	}
	return contents
}

// hashReplicas hashes the replicas of a group. If they differ and were read at different indexes, it compares them
// again at an index that all of them pass. Commands that change nothing bring a group there that gets no writes.
func (v *verifier) hashReplicas(ctx context.Context, g topology.GroupID) (all []multiraft.Content, err error) {
	if v.c.Peers != nil {
		all, err = v.c.Router.Contents(ctx, g)
	} else {
		all, err = v.c.Groups.Contents(ctx, g)
	}
	var before []multiraft.Content
	for try := 0; try < compareTries && err == nil && !hashesConclusive(withoutStalled(all, before)); try++ {
		before = all
		at := uint64(compareAhead) << (4 * try)
		newest := uint64(0)
		for i := range all {
			newest = max(newest, all[i].Applied)
		}
		stop := v.proposeNoOps(ctx, g)
		if v.c.Peers != nil {
			all = v.c.Router.ContentsAt(ctx, g, newest+at)
		} else {
			all, err = v.c.Groups.ContentsAt(ctx, g, newest+at)
		}
		stop()
	}
	return all, err
}

// withoutStalled returns the replicas without those that have stood still since an earlier comparison while others
// have advanced, as on a full drive. More attempts would not bring them to the same index.
func withoutStalled(all, before []multiraft.Content) []multiraft.Content {
	advanced := slices.DeleteFunc(slices.Clone(all), func(c multiraft.Content) bool {
		return c.Hash == nil || slices.ContainsFunc(before, func(o multiraft.Content) bool { return o.ID == c.ID && o.Applied == c.Applied })
	})
	if len(advanced) < 2 { // nothing would be left to compare
		return all
	}
	return advanced
}

// hashesConclusive reports whether the hashes show if the replicas are the same.
func hashesConclusive(all []multiraft.Content) bool {
	var first *multiraft.Content
	same, oneIndex := true, true
	for i := range all {
		c := &all[i]
		if c.Hash == nil {
			continue
		}
		if first == nil {
			first = c
		}
		same, oneIndex = same && string(c.Hash) == string(first.Hash), oneIndex && c.Applied == first.Applied
	}
	return same || oneIndex
}

// proposeNoOps proposes commands that change nothing until stop is called.
func (v *verifier) proposeNoOps(ctx context.Context, g topology.GroupID) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			if g == topology.SystemGroup {
				_, _ = v.c.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_InitStore{InitStore: &metapb.InitStoreOp{StoreId: v.c.Controller.StoreID()}}})
			} else {
				_, _ = v.c.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}})
			}
			retry.Sleep(ctx, noOpInterval)
		}
	}()
	return func() { cancel(); <-done }
}

// transferLeader makes a replica the leader of its group.
func (v *verifier) transferLeader(ctx context.Context, r verify.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if v.c.Peers != nil {
		return v.c.Router.TransferLeader(ctx, r.Group, r.ID)
	}
	return v.c.Groups.TransferLeader(ctx, r.Group, r.ID)
}

const (
	transferTimeout     = 10 * time.Second
	replaceTimeout      = 5 * time.Minute // for a new replica to be filled
	replacePollInterval = time.Second
)

// replaceReplica records a replica as lost. The group then gets a new one, which is filled from the others. replace
// returns when the new replica has the same content as the others. A replica that can be read is set aside first,
// because it may be the only one with some writes.
func (v *verifier) replaceReplica(ctx context.Context, r verify.Replica) error {
	if r.Err == nil {
		if err := v.c.setReplicaAside(ctx, r); err != nil {
			return fmt.Errorf("its rows must be set aside first: %w", err)
		}
	}
	_, err := v.c.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ReplicaLost{ReplicaLost: &metapb.ReplicaLostOp{Group: uint64(r.Group), Replica: string(r.ID)}}})
	if err != nil {
		return err
	}
	before := len(v.c.Controller.Topology().Groups[r.Group].Replicas)
	for end := time.Now().Add(replaceTimeout); time.Now().Before(end); {
		if !retry.Sleep(ctx, replacePollInterval) {
			return context.Cause(ctx)
		}
		now := v.c.Controller.Topology().Groups[r.Group].Replicas
		if len(now) < before || slices.ContainsFunc(now, func(o topology.Replica) bool { return o.ID == r.ID }) {
			continue
		}
		if all, err := v.hashReplicas(ctx, r.Group); err == nil && hashesEqual(all) {
			return nil
		}
	}
	return errs.New(errs.Timeout, "verify", "", "the new replica is still being filled; run the check again later")
}

// hashesEqual reports whether all replicas have the same content.
func hashesEqual(all []multiraft.Content) bool {
	return !slices.ContainsFunc(all, func(c multiraft.Content) bool {
		return c.Member && (c.Hash == nil || string(c.Hash) != string(all[0].Hash))
	})
}

// Replicas returns all replicas of the metadata with the hashes of their content.
func (c *Checker) Replicas(ctx context.Context) ([]verify.Replica, error) {
	return c.newVerifier(false).Replicas(ctx)
}
