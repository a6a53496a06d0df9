package shardrpc

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/storagetest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// filed is a drive that can provide its shards as files.
type filed struct {
	*storagetest.Drive
	of *tapped
}

func (d filed) OpenRun(id storage.ShardID, count, n int) (places []storage.FilePlace, release func()) {
	all := make([]byte, count*n)
	f, err := os.CreateTemp(d.of.dir, "run")
	if err != nil {
		return nil, nil
	}
	for i := range count {
		err = errors.Join(err, d.ReadAt(context.Background(), id, 0, all[i*n:][:n]))
		places = append(places, storage.FilePlace{File: f, Off: int64(i * n)})
		id.Stripe++
	}
	if d.of.opened.Add(1); d.of.unreadable.Load() {
		all = all[:len(all)-n/2]
	}
	_, failed := f.Write(all)
	if errors.Join(err, failed, os.Remove(f.Name())) != nil {
		f.Close()
		return nil, nil
	}
	return places, func() { f.Close() }
}

// tapped is six nodes whose runs use real sockets and encrypted lanes, with a tap at the reading node.
type tapped struct {
	*six
	dir        string
	opened     atomic.Int32 // calls of OpenRun
	unreadable atomic.Bool  // files end within the last shard

	mu     sync.Mutex
	seen   []byte
	tamper func(p []byte) []byte // may be nil
}

type tap struct {
	net.Conn
	of *tapped
}

func (c tap) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	c.of.seen = append(c.of.seen, p[:n]...)
	if c.of.tamper != nil {
		n = copy(p, c.of.tamper(p[:n]))
	}
	return n, err
}

func newTapped(t *testing.T) *tapped {
	s := &tapped{six: newSix(t), dir: t.TempDir()}
	for _, n := range s.order {
		n.drives[n.drive.ID] = filed{n.drive, s}
	}
	var served sync.WaitGroup
	t.Cleanup(func() { s.shards.Close(); served.Wait() })
	other := s.shards.cfg.Lane
	s.shards.cfg.Lane = func(ctx context.Context, n topology.NodeID, service string, owes func() bool) (*rpc.Lane, error) {
		if service != laneOfRuns {
			return other(ctx, n, service, owes)
		}
		near, far, err := socketLanes(func(c net.Conn) net.Conn { return tap{c, s} })
		if err != nil {
			return nil, err
		}
		served.Go(func() {
			defer far.Close()
			s.nodes[n].server.serveRuns(far)
		})
		return near, nil
	}
	return s
}

// socketLanes returns both ends of an encrypted lane on the loopback interface.
func socketLanes(wrapNear func(net.Conn) net.Conn) (near, far *rpc.Lane, err error) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer lis.Close()
	dialled, err := net.Dial("tcp", lis.Addr().String())
	if err != nil {
		return nil, nil, err
	}
	accepted, err := lis.Accept()
	if err != nil {
		return nil, nil, err
	}
	secrets := testkit.Content(1, 64)
	near, err = rpc.NewLane(wrapNear(dialled), secrets, true)
	far, failed := rpc.NewLane(accepted, secrets, false)
	return near, far, errors.Join(err, failed)
}

// tappedObject is an object in a tapped store.
type tappedObject struct {
	plane crypt.Chunks
	refs  []*metapb.ChunkRef
	data  []byte
}

var tappedOwner = storage.Owner{Bucket: 1, Key: "k", Write: storage.WriteID{1}}

func (s *tapped) store(t *testing.T, plane crypt.Chunks) tappedObject {
	t.Helper()
	data := testkit.Content(2, 4<<20)
	var refs []*metapb.ChunkRef
	wait.Until(t, time.Minute, "a write stores all shards", func() bool { // on a busy machine, a write gives up on late ones
		var err error
		refs, err = plane.Write(t.Context(), chunkio.WriteRequest{Owner: tappedOwner, Class: storage.Standard,
			Size: int64(len(data)), Body: bytes.NewReader(data), BirthMS: func() int64 { return 1000 }})
		testkit.Must(t, err)
		return refs[0].Missing == 0 && wait.Met(time.Second, func() bool { return s.Missing(refs[0]) == 0 })
	})
	return tappedObject{plane, refs, data}
}

func (s *tapped) encrypted(t *testing.T) tappedObject {
	return s.store(t, crypt.New(s.plane, 0).With(crypt.NewKey(), nil))
}

// readUntil reads an object, and checks its bytes, until a condition holds. The first reads only open the lanes.
func (s *tapped) readUntil(ctx context.Context, t *testing.T, o tappedObject, want string, done func() bool) {
	t.Helper()
	wait.Until(t, time.Minute, want, func() bool {
		for n := range s.nodes {
			s.shards.peer(n).in.measure(1, 0)
		}
		var got bytes.Buffer
		if err := o.plane.Read(ctx, &got, tappedOwner, o.refs, 0, int64(len(o.data))); err != nil || !bytes.Equal(got.Bytes(), o.data) {
			t.Fatalf("the read returned %v and %d bytes, want the object", err, got.Len())
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		return done()
	})
}

// exposed returns the shards of which the tap has seen stored bytes. The caller holds mu.
func (s *tapped) exposed() (ids []storage.ShardID) {
	for _, n := range s.order {
		for _, shard := range n.drive.Shards() {
			if bytes.Contains(s.seen, shard.Payload[:32]) {
				ids = append(ids, shard.Header.ID)
			}
		}
	}
	return ids
}

func TestOnlyLaterDataShardsOfEncryptedChunksTravelAsStored(t *testing.T) {
	tier.CI(t)
	s := newTapped(t)
	s.readUntil(t.Context(), t, s.encrypted(t), "a shard travels as stored", func() bool { return len(s.exposed()) > 0 })
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range s.exposed() {
		if id.Stripe == 0 || id.Index >= 3 {
			t.Errorf("the network saw %v, which is parity or in the first stripe", id)
		}
	}
}

func TestOtherRunsStayProtected(t *testing.T) {
	tier.CI(t)
	for name, prepare := range map[string]func(*testing.T, *tapped) (context.Context, tappedObject){
		"unencrypted object": func(t *testing.T, s *tapped) (context.Context, tappedObject) {
			return chunkio.Authenticating(t.Context()), s.store(t, s.plane)
		},
		"reader that checks no tags": func(t *testing.T, s *tapped) (context.Context, tappedObject) {
			o := s.store(t, s.plane)
			o.refs[0].Stream = 1 // it counts as encrypted
			return t.Context(), o
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTapped(t)
			ctx, o := prepare(t, s)
			s.readUntil(ctx, t, o, "runs are used", func() bool { return len(s.seen) > len(o.data) })
			s.mu.Lock()
			defer s.mu.Unlock()
			if ids := s.exposed(); len(ids) > 0 || s.opened.Load() > 0 {
				t.Errorf("the network saw %v, and %d runs were opened as files, want none", ids, s.opened.Load())
			}
		})
	}
}

func TestTamperedShardsReachNoClientAndBlameNoDrive(t *testing.T) {
	tier.CI(t)
	for name, change := range map[string]func(p, earlier []byte) []byte{
		"changed":  func(p, _ []byte) []byte { p[len(p)/2] ^= 1; return p },
		"swapped":  func(p, _ []byte) []byte { return slices.Concat(p[len(p)/2:], p[:len(p)/2]) },
		"replayed": func(p, earlier []byte) []byte { copy(p, earlier); return p },
		"removed":  func(p, _ []byte) []byte { return p[1:] },
	} {
		t.Run(name, func(t *testing.T) {
			s := newTapped(t)
			o := s.encrypted(t)
			stored, err := s.ReadAll(t.Context(), o.refs)
			testkit.Must(t, err)
			var earlier []byte
			s.tamper = func(p []byte) []byte {
				if len(p) < 64 || !bytes.Contains(stored, p[:64]) { // it is protected
					return p
				}
				before := earlier
				earlier = bytes.Clone(p)
				return change(p, before)
			}
			logged := func() bool { return strings.Contains(s.log.String(), "check the network") }
			s.readUntil(t.Context(), t, o, "a rejection is logged", logged)
			if log := s.log.String(); strings.Contains(log, "corrupt shard") {
				t.Errorf("a drive was blamed: %s", log)
			}
		})
	}
}

func TestCorruptShardThatTravelsAsStoredIsReported(t *testing.T) {
	tier.CI(t)
	s := newTapped(t)
	o := s.encrypted(t)
	s.readUntil(t.Context(), t, o, "a shard travels as stored", func() bool { return len(s.exposed()) > 0 })
	s.mu.Lock()
	id := s.exposed()[0]
	s.mu.Unlock()
	for _, n := range s.order {
		n.drives[n.drive.ID] = rotten{filed{n.drive, s}, id}
	}
	s.readUntil(t.Context(), t, o, "the shard is reported", func() bool { return strings.Contains(s.log.String(), "corrupt shard") })
	if log := s.log.String(); strings.Contains(log, "check the network") {
		t.Errorf("the network was blamed: %s", log)
	}
}

// rotten is a drive on which one shard has a wrong byte, which only verified reads notice.
type rotten struct {
	filed
	bad storage.ShardID
}

func (d rotten) Behind() storage.ShardStore { return d }

func (d rotten) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	if id == d.bad {
		return errs.New(errs.Corrupt, "read", "", "the checksum is wrong")
	}
	return d.filed.ReadAt(ctx, id, off, p)
}

func (d rotten) OpenRun(id storage.ShardID, count, n int) (places []storage.FilePlace, release func()) {
	places, release = d.filed.OpenRun(id, count, n)
	for _, place := range places {
		if id == d.bad {
			_, _ = place.File.WriteAt([]byte("rotten bytes"), place.Off)
		}
		id.Stripe++
	}
	return places, release
}

func TestFileThatFailsWithinAShardGivesNoWrongByte(t *testing.T) {
	tier.CI(t)
	s := newTapped(t)
	s.unreadable.Store(true)
	s.readUntil(t.Context(), t, s.encrypted(t), "files were sent", func() bool { return s.opened.Load() > 2 })
}

func TestNodeNeverOpensTheFirstStripeAsAFile(t *testing.T) {
	s := newTapped(t)
	n := s.order[1]
	id, _ := fillRun(t, n.drive, 2)
	near, far, err := socketLanes(func(c net.Conn) net.Conn { return c })
	testkit.Must(t, err)
	defer near.Close()
	defer far.Close()
	for stripe, want := range []bool{false, true} {
		id.Stripe = uint16(stripe)
		places, release := n.server.openPlain(far, &nodepb.ShardReadRequest{Drive: n.drive.ID[:], Id: toID(id), Bytes: runBytes}, 1)
		if got := places != nil; got != want {
			t.Errorf("stripe %d is sent from its file: %t, want %t", stripe, got, want)
		} else if got {
			release()
		}
	}
}
