package multiraft

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// told returns the reports that the owner of drive i has received about it.
func (c *cell) told(i int) []error {
	time.Sleep(time.Second) // in a bubble, all reports have arrived after this time
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.back[driveID(i)])
}

// putBack replaces drive i by an image of it.
func (c *cell) putBack(i int, image *memfs.Mem) {
	c.t.Helper()
	if err := c.fs.RemoveAll(c.dir(i)); err != nil {
		c.t.Fatal(err)
	}
	for _, store := range []string{"/raftlog", "/state"} {
		copyTree(c.t, image, c.fs, c.dir(i)+store)
	}
}

func (c *cell) stateOn(drive int, g topology.GroupID) (s ReplicaStatus) {
	for _, r := range c.h.groupStatus(g).Replicas {
		if r.Drive == driveID(drive) {
			s = r
		}
	}
	return s
}

// A drive that returns as an old image of itself does not take part, however often it was started alone since, because
// it has lost votes and entries on which the others depend.
func TestOldImageIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, fastConfig())
		c.birth(testGroup(1, 0, 1, 2))
		c.propose(1, "first")
		c.close()
		image := c.fs.CrashClone(1)
		c.start()
		c.propose(1, "second")
		c.waitEqual(1, 3)
		if told := c.told(1); len(told) != 0 {
			t.Fatalf("after a start like any other: %v", told)
		}
		c.close()
		c.putBack(1, image)
		all := c.drives
		for range 5 {
			c.drives = 0
			c.start()
			if err := c.h.AddDrive(c.drive(1)); err != nil {
				t.Fatal(err)
			}
			c.close()
		}
		c.drives = all
		for start := range 2 { // the second start gives the same result
			c.start()
			if told := c.told(1); len(told) != start+1 || !errs.Is(told[start], errs.Foreign) {
				t.Fatalf("start %d: its owner was told %v", start, told)
			}
			if s := c.stateOn(1, 1); s.State != ReplicaLost || !errs.Is(s.Err, errs.Foreign) {
				t.Errorf("start %d: %+v", start, s)
			}
			c.propose(1, "third")
			if err := c.h.CreateReplica(7, replicaOn(7, 1, 1)); !errs.Is(err, errs.DriveFailed) {
				t.Errorf("a new replica on it: %v", err)
			}
			c.close()
		}
		c.drives = 0 // also when it is alone
		c.start()
		if err := c.h.AddDrive(c.drive(1)); err != nil {
			t.Fatal(err)
		}
		if s := c.stateOn(1, 1); s.State != ReplicaLost {
			t.Errorf("alone: %+v", s)
		}
		c.close()
	})
}

// While a drive is running, a copy of it that knows all its starts is rejected, and the drive continues.
func TestCopyOfARunningDriveIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		l := o.leader()
		o.cells[l].propose(1, "set k v")
		time.Sleep(time.Second)
		i := (l + 1) % 3
		fs := o.cells[i].fs.CrashClone(1)
		cfg := o.cfg
		cfg.Remote = end{o.n, 3}
		twin := newCell(t, fs, 0, cfg)
		if err := twin.h.AddDrive(twin.drive(i)); err != nil {
			t.Fatal(err)
		}
		if told := twin.told(i); len(told) != 1 {
			t.Errorf("the copy's owner was told %v", told)
		}
		if told := o.cells[i].told(i); len(told) != 0 {
			t.Errorf("the drive's owner was told %v", told)
		}
		o.part([2]int{l, 3 - l - i}) // writes now need this replica
		o.propose("set k w")
		twin.close()
		o.close()
	})
}

// earlier is the network between a process and one of an earlier release, which does not support start records.
type earlier struct {
	*tap
	old topology.ReplicaID
}

func (n earlier) strip(e Envelope) Envelope {
	if e.From == n.old || e.To == n.old {
		e.By, e.For, e.Before = Start{}, Start{}, Start{}
	}
	return e
}

func (n earlier) AppendEntries(ctx context.Context, e Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	return n.tap.AppendEntries(ctx, n.strip(e), req)
}

func (n earlier) ConfirmTerm(ctx context.Context, e Envelope) (uint64, error) {
	return n.tap.ConfirmTerm(ctx, n.strip(e))
}

func (n earlier) RequestVote(ctx context.Context, e Envelope, req *raft.RequestVoteRequest) (*raft.RequestVoteResponse, error) {
	return n.tap.RequestVote(ctx, n.strip(e), req)
}

func (n earlier) RequestPreVote(ctx context.Context, e Envelope, req *raft.RequestPreVoteRequest) (*raft.RequestPreVoteResponse, error) {
	return n.tap.RequestPreVote(ctx, n.strip(e), req)
}

func (n earlier) InstallSnapshot(ctx context.Context, e Envelope, req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	return n.tap.InstallSnapshot(ctx, n.strip(e), req, data)
}

func (n earlier) TimeoutNow(ctx context.Context, e Envelope, term uint64) error {
	return n.tap.TimeoutNow(ctx, n.strip(e), term)
}

// Processes that report their starts work together with one that does not, whichever of them leads, and after restarts.
func TestStartsAndAnEarlierRelease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrioOver(t, Config{}, func(_ int, t *tap) Transport { return earlier{t, testGroup(1, 0).Replicas[0].ID} })
		for to := range 3 {
			for o.leader() != to {
				_ = o.cells[o.leader()].h.TransferLeader(testCtx(t, 5*time.Second), 1, o.g.Replicas[to].ID)
				time.Sleep(time.Second)
			}
			o.cells[to].propose(1, "set k v")
			o.restart((to+1)%3, uint64(to))
			o.propose("set k w")
		}
		for i, c := range o.cells {
			if told := c.told(i); len(told) != 0 {
				t.Errorf("process %d: %v", i, told)
			}
		}
		o.close()
	})
}

func TestContradictions(t *testing.T) {
	ds := &driveStore{}
	ds.starts.own = startRow{Log: 1, Count: 300, Marks: []uint64{98, 99, 100}}
	ds.starts.self = Start{Log: 1, Count: 300, Mark: 100}
	for s, fine := range map[Start]bool{
		{}:                              true,
		{Log: 2, Count: 900}:            true, // of a log that no longer exists
		{Log: 1, Count: 300, Mark: 100}: true,
		{Log: 1, Count: 299, Mark: 99}:  true,
		{Log: 1, Count: 298, Mark: 98}:  true,
		{Log: 1, Count: 297, Mark: 5}:   true, // before everything that it knows of
		{Log: 1, Count: 1, Mark: 5}:     true,
		{Log: 1, Count: 298, Mark: 97}:  false,
		{Log: 1, Count: 300, Mark: 99}:  false,
		{Log: 1, Count: 301, Mark: 100}: false,
	} {
		if why := ds.contradicts(s); (why == "") != fine {
			t.Errorf("%v: %q", s, why)
		}
	}
}
