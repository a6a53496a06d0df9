//go:build integration

package integration

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

var faultsFlag = flag.Int("faults", 2, "places in a move where each kind of fault strikes")

// withTieringFaults runs test on a fresh store without workers in fake time, with days of this length.
func withTieringFaults(t *testing.T, day time.Duration, test func(s *store)) {
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}, day: day}
		s.open(false)
		t.Cleanup(func() { s.close() })
		test(s)
	})
}

// trouble counts the operations on the drives' extents during a move, and causes a fault at number at.
type trouble struct {
	mu     sync.Mutex
	n, at  int
	ops    memfs.Op
	err    error  // returned by all of these ops on the affected drive from then on
	drive  string // the affected drive
	strike func() // called once instead of the error
}

func (x *trouble) hook(op memfs.Op, name string) error {
	before, _, ok := strings.Cut(name, "/extents")
	if !ok {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.n++; x.n == x.at && x.strike != nil {
		go x.strike()
	} else if x.n >= x.at && x.at > 0 && x.drive == "" && op&x.ops != 0 && x.err != nil {
		x.drive = before
	}
	if x.drive == before && op&x.ops != 0 {
		return x.err
	}
	return nil
}

// TestLifecycleFaults has a drive that is full or fails, or a change of leaders, at each step of a move: the reads, the
// write of each shard, the comparison and the commit. Nothing may be lost or exist twice, and in the end the move must
// be complete.
func TestLifecycleFaults(t *testing.T) {
	tier.Integration(t)
	for name, kind := range map[string]*trouble{
		"full":   {ops: memfs.OpWrite, err: syscall.ENOSPC},
		"write":  {ops: memfs.OpWrite | memfs.OpSync, err: syscall.EIO},
		"read":   {ops: memfs.OpRead, err: syscall.EIO},
		"leader": {},
	} {
		t.Run(name, func(t *testing.T) { withTieringFaults(t, 20*time.Second, func(s *store) { s.faults(kind) }) })
	}
}

// faults moves objects while kind causes faults, each time somewhat later.
func (s *store) faults(kind *trouble) {
	s.rules(moving("", 1, storage.GlacierIR))
	put := func(i int) string {
		key := fmt.Sprint("key/", i)
		s.put(key, 1_500_000+i)
		time.Sleep(3 * s.day)
		return key
	}
	first := put(0)
	clean := &trouble{}
	s.fs.SetHook(clean.hook)
	s.step(s.Lifecycle)
	s.fs.SetHook(nil)
	s.wantClass(first, storage.GlacierIR)
	cases, struck := max(2, *faultsFlag), 0
	for i := 1; i <= cases; i++ {
		key := put(i)
		x := &trouble{at: max(1, clean.n*(i-1)/cases), ops: kind.ops, err: kind.err}
		if kind.err == nil {
			x.strike = s.passLeadership
		}
		s.fs.SetHook(x.hook)
		for range 30 { // errors are expected here
			if _, more, _ := s.Lifecycle.Step(s.Context()); !more {
				break
			}
		}
		s.wantAll()
		s.fs.SetHook(nil)
		if x.drive != "" || x.strike != nil && x.n >= x.at {
			struck++
		}
		time.Sleep(10 * time.Second)
		if errors.Is(x.err, syscall.EIO) && x.drive != "" {
			s.close()
			s.open(false) // the store tries a failed drive again when it starts
			s.rules(moving("", 1, storage.GlacierIR))
			time.Sleep(10 * time.Second)
			waitDrives(s.T, s.Core, time.Minute, 6)
			s.step(s.Repair.Resync)
			s.step(s.Repair.Rows)
		}
		moved := func() bool { return s.row(key).GetAttributes().GetStorageClass() != "" }
		if !moved() && !wait.Met(aDay, func() bool { s.step(s.Lifecycle); return moved() }) {
			s.Fatalf("%s is not moved after trouble at %d of %d: %+v", key, x.at, clean.n, s.Lifecycle.Status())
		}
		s.step(s.Garbage)
		s.wantClass(key, storage.GlacierIR)
		s.wantAll()
		if rep := s.wantClean(); count(rep, "shards awaiting removal") != 0 {
			s.Fatalf("%+v", rep.Counts)
		}
	}
	if got := s.objectsOf("GLACIER_IR"); got != int64(cases)+1 {
		s.Fatalf("%d objects are counted", got)
	}
	if struck < cases/2 {
		s.Fatalf("only %d of %d moves met with trouble", struck, cases)
	}
}

// objectsOf returns how many objects the ranges count in a class.
func (s *store) objectsOf(class string) (n int64) {
	s.Helper()
	for _, g := range s.Meta.AllRanges() {
		if err := s.Meta.ReadGroup(s.Context(), g.ID, func(v rangestate.Reader) error {
			all, err := v.Counters()
			for _, c := range all {
				if string(c.Class) == class {
					n += c.Row.Objects
				}
			}
			return err
		}); err != nil {
			s.Fatal(err)
		}
	}
	return n
}

// passLeadership transfers the leadership of the first range to another replica.
func (s *store) passLeadership() {
	leader, _ := s.Groups.LeaderOf(topology.FirstRange)
	all, err := s.Groups.Members(topology.FirstRange)
	if err != nil {
		s.Error(err)
		return
	}
	all = slices.DeleteFunc(all, func(r topology.Replica) bool { return r.ID == leader })
	if err := s.Groups.TransferLeader(s.Context(), topology.FirstRange, all[0].ID); err != nil {
		s.Log("leadership stays:", err)
	}
}

// TestRestoreFaults checks that an acknowledged restore survives power failures and changes of leaders, expires on
// time, and leaves nothing behind. Meanwhile, the object moves to another class.
func TestRestoreFaults(t *testing.T) {
	tier.Integration(t)
	withTieringFaults(t, 20*time.Second, func(s *store) {
		s.rules(moving("", 0, storage.Glacier))
		for _, key := range []string{"a", "b", "c"} {
			s.put(key, 300_000)
		}
		time.Sleep(2 * s.day)
		s.step(s.Lifecycle)
		s.step(s.Garbage)
		readable := func(key string) bool {
			o, err := s.Objects.GetObject(s.Context(), harness.Account, &objects.GetInput{Bucket: "bucket", Key: storage.Key(key)})
			if no := (*objects.ArchivedError)(nil); errors.As(err, &no) {
				return false
			}
			if err != nil {
				s.Fatal(err)
			}
			defer o.Close()
			var got strings.Builder
			if err := o.Send(&got); err != nil || got.String() != string(s.want[key]) {
				s.Fatalf("%s: %d bytes, %v", key, got.Len(), err)
			}
			return true
		}
		cut := func() {
			fs := s.fs.CrashClone(s.rnd.Uint64())
			s.close()
			s.fs = fs
			s.open(false)
		}
		for _, key := range []string{"a", "b", "c"} {
			s.wantClass(key, storage.Glacier)
			if readable(key) {
				s.Fatal(key, "can be read")
			}
		}
		ask := func(key string, days int) {
			if _, err := s.Objects.RestoreObject(s.Context(), harness.Account, objects.VersionRef{Bucket: "bucket", Key: storage.Key(key)}, objects.RestoreRequest{Days: days, Tier: "Standard"}); err != nil {
				s.Fatal(err)
			}
		}
		ask("a", 3)
		ask("b", 8)
		cut()
		s.passLeadership()
		time.Sleep(s.day)
		if !readable("a") || !readable("b") || readable("c") {
			s.Fatal(readable("a"), readable("b"), readable("c"))
		}
		s.passLeadership()
		cut()
		if !readable("a") || !readable("b") {
			s.Fatal("a restore is forgotten")
		}
		time.Sleep(4 * s.day)
		if readable("a") || !readable("b") {
			s.Fatal(readable("a"), readable("b"))
		}
		s.rules(moving("", 1, storage.DeepArchive)) // acts while b is restored
		s.step(s.Lifecycle)
		cut()
		s.step(s.Lifecycle)
		time.Sleep(6 * s.day)
		for _, key := range []string{"a", "b", "c"} {
			s.wantClass(key, storage.DeepArchive)
			if readable(key) {
				s.Fatal(key, "can be read")
			}
		}
		if s.objectsOf("GLACIER") != 0 || s.objectsOf("DEEP_ARCHIVE") != 3 {
			s.Fatal(s.objectsOf("GLACIER"), s.objectsOf("DEEP_ARCHIVE"))
		}
		s.step(s.Garbage)
		s.wantClean()
		ask("c", 1)
		time.Sleep(s.day)
		if !readable("c") {
			s.Fatal("c cannot be read")
		}
	})
}
