//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/cluster/net/netsim"
	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/linear/s3store"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/torture"
)

// TestTorture: clients work on a cluster while nodes and drives are added, retired, replaced, killed and cut off, never
// more at once than the storage classes promise to survive. In the end nothing is lost, wrong or back from the dead,
// cairn verify finds nothing, and every class is as meant.
//
// It makes every change once, with two strikes during each. With CAIRN_TORTURE (make torture: 15m) they do not stop
// before a change is through, and random changes follow until that time is over. CAIRN_TORTURE_KEEP names a folder
// where the nodes' data stays if it fails.
//
// Where it may (root) each node stands in a network namespace of its own, and cutting it off drops its packets. Else
// the product's own simulator does it.
func TestTorture(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	if wired(t) {
		return
	}
	length, s := tortureDuration(t), seed.Of(t)
	x := startTortureCluster(t, s)
	if length == 0 {
		x.most = 2
	}
	stop := x.clients(s)
	defer stop()

	all := []func() change{x.addNode, x.retireNode, x.addDrive, x.retireDrive, x.replaceDrive, x.replaceNode}
	for i := 0; i < len(all) || time.Since(x.began) < length; i++ {
		next := all[i%len(all)]
		if i >= len(all) {
			next = all[x.rnd.IntN(len(all))]
		}
		x.endure(next())
	}
	x.network()
	stop()
	x.checkAfterFaults()
}

// tortureDuration returns CAIRN_TORTURE, or 0 if it is not set.
func tortureDuration(t *testing.T) time.Duration {
	t.Helper()
	length := time.Duration(0)
	if text := os.Getenv("CAIRN_TORTURE"); text != "" {
		var err error
		if length, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	return length
}

// startTortureCluster starts six nodes in three zones, and creates a bucket.
func startTortureCluster(t *testing.T, s uint64) *torment {
	t.Helper()
	return startTortureClusterOf(t, s, build)
}

// startTortureClusterOf is startTortureCluster with another binary and more flags.
func startTortureClusterOf(t *testing.T, s uint64, bin func() (string, error), extra ...string) *torment {
	t.Helper()
	extra = append(extra, "--buffer-bytes", buffersWithoutCache)
	x := &torment{fleet: newFleet(t, extra...), t: t, rnd: rand.New(rand.NewPCG(s, 0)), began: time.Now(), ledger: torture.NewLedger(s)}
	x.wires = newWires(t)
	for _, zone := range []string{"a", "b", "c"} {
		for range 2 {
			m := x.add(zone, 1)
			if m.runs(bin); len(x.all) == 0 {
				x.init(m)
			} else {
				x.join(m)
			}
		}
	}
	x.until("the cluster is made", clusterMax, x.unfinished)
	x.whole() // before anybody writes: what is left of a write that is cut off keeps its placement group for a day
	x.note("six nodes in three zones")
	x.bucket = newBucket(t, x.all[0].endpoint)
	return x
}

// checkAfterFaults waits for all repairs, reads every key through every node, and runs cairn verify.
func (x *torment) checkAfterFaults() {
	x.t.Helper()
	x.note("the faults are over")
	x.until("all is as meant", 10*time.Minute, x.unfinished)
	x.note("all is as meant")
	x.judge()
	x.note("judged")
	if r := x.all[0].verify(); r.Found > 0 {
		var b strings.Builder
		show.Report(&b, &r)
		x.t.Errorf("cairn verify is not clean:\n%.4000s", b.String())
	}
	x.note("verified")
}

// torment is a fleet and what is done to it.
type torment struct {
	*fleet
	t      *testing.T
	rnd    *rand.Rand
	began  time.Time
	bucket string
	ledger *torture.Ledger
	frail  bool    // a drive is lost and not made anew yet: no whole zone may go beside it
	leaver *member // is asked to leave, and may have left by now
	most   int     // strikes during a change; 0: as long as that takes
}

// note writes the history of what happened to the store.
func (x *torment) note(format string, args ...any) {
	x.t.Helper()
	x.t.Logf("%7.1fs  %s", time.Since(x.began).Seconds(), fmt.Sprintf(format, args...))
}

// change is one that was begun; done says what it waits for.
type change struct {
	what string
	done func(*status.Status) string
	then func()
}

// changeMax bounds a change, on a machine that is busy with other things.
const changeMax = 10 * time.Minute

// endure strikes every few seconds until the change is through. The longer that takes, the longer are the pauses: on a
// busy machine the store needs more than a moment to make up for a strike, and would never be whole.
func (x *torment) endure(c change) {
	x.t.Helper()
	x.note("begun: %s", c.what)
	why := ""
	begun := time.Now()
	for n, end := 0, begun.Add(changeMax); ; n++ {
		if x.most == 0 || n < x.most {
			x.strike()
		}
		for rest := time.Now().Add(time.Duration(1000+x.rnd.IntN(2000))*time.Millisecond + time.Since(begun)/10); time.Now().Before(rest); time.Sleep(250 * time.Millisecond) {
			s, ok := x.look()
			if !ok {
				continue
			}
			if why = c.done(&s); why == "" {
				if c.then != nil {
					c.then()
				}
				x.note("done: %s", c.what)
				return
			}
		}
		if time.Now().After(end) {
			x.t.Fatalf("%s: not done after %s: %s", c.what, changeMax, why)
		}
	}
}

// strike hits a node or a zone for a moment, and has it come back.
func (x *torment) strike() {
	x.t.Helper()
	m := x.all[x.rnd.IntN(len(x.all))]
	pause := time.Duration(x.rnd.IntN(2500)) * time.Millisecond
	cut := func(who string, names ...string) {
		if x.wires != nil {
			which := []string{bothWays, bothWays, outOnly, inOnly}[x.rnd.IntN(4)]
			x.note("cut off for %v: %s (%s)", pause, who, which)
			heal := x.wires.cut(which, names...)
			time.Sleep(pause)
			heal()
			return
		}
		silent := x.rnd.IntN(2) == 0
		x.note("cut off for %v: %s (silent: %v)", pause, who, silent)
		x.network(netsim.Rule{From: who, To: "!" + who, Partition: !silent, BlackHole: silent})
		time.Sleep(pause)
		x.network()
	}
	switch n := x.rnd.IntN(10); {
	case n < 5:
		x.note("killed: %s", m.name)
		m.kill()
		time.Sleep(pause)
		m.launch()
	case n < 7:
		cut("node:"+m.name, m.name)
	case x.frail:
		return
	case n < 9:
		var names []string
		for _, m := range x.in(m.zone) {
			names = append(names, m.name)
		}
		cut("zone:"+m.zone, names...)
	default:
		x.note("killed: zone %s", m.zone)
		for _, m := range x.in(m.zone) {
			m.kill()
		}
		time.Sleep(pause)
		for _, m := range x.in(m.zone) {
			m.launch()
		}
	}
	for _, m := range x.all {
		if m != x.leaver {
			m.waitReady(clusterMax)
		}
	}
}

// whole waits until nothing is short of redundancy, so that something may be lost for good.
func (x *torment) whole() {
	x.t.Helper()
	x.until("whole before something is lost", changeMax, func(s *status.Status) string {
		if slices.ContainsFunc(s.PGs, func(g status.PGs) bool { return strings.HasSuffix(g.Scheme, "+0") }) {
			return "there are placement groups of the time when there was one drive"
		}
		return lacks(s)
	})
}

func (x *torment) addNode() change {
	zone := string(rune('a' + x.rnd.IntN(3)))
	m := x.add(zone, 1)
	x.join(m)
	m.waitReady(clusterMax)
	return change{"node " + m.name + " is added", func(s *status.Status) string { return active(s, m) }, nil}
}

// active says which of the node's drives the store does not use yet.
func active(s *status.Status, m *member) string {
	for _, path := range m.drives {
		if !slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.Node == m.name && d.Path == path && d.State == "active" }) {
			return path + " is not active"
		}
	}
	return ""
}

// spare is a node of the zone with the most.
func (x *torment) spare() *member {
	list := slices.Clone(x.all)
	x.rnd.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return slices.MaxFunc(list, func(a, b *member) int { return len(x.in(a.zone)) - len(x.in(b.zone)) })
}

func (x *torment) retireNode() change {
	m := x.spare()
	if len(x.in(m.zone)) < 3 {
		return x.addNode() // first
	}
	x.must("cluster", "leave", m.name)
	x.leaver = m
	return change{"node " + m.name + " is retired", gone(m), func() { x.leave(m); x.leaver = nil }}
}

func gone(m *member) func(*status.Status) string {
	return func(s *status.Status) string {
		if slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Name == m.name }) {
			return fmt.Sprintf("it is still there: %+v", s.Removals)
		}
		return ""
	}
}

func (x *torment) addDrive() change {
	m := x.all[x.rnd.IntN(len(x.all))]
	m.addDrive()
	m.kill()
	m.launch()
	return change{"node " + m.name + " gets a drive", func(s *status.Status) string { return active(s, m) }, nil}
}

func (x *torment) retireDrive() change {
	i := slices.IndexFunc(x.all, func(m *member) bool { return len(m.drives) > 1 })
	if i < 0 {
		return x.addDrive() // first
	}
	m := x.all[i]
	path := m.drives[x.rnd.IntN(len(m.drives))]
	x.must("drive", "retire", m.name+":"+path)
	return change{"drive " + path + " is retired", func(s *status.Status) string {
		for _, d := range s.Drives {
			if d.Path == path && retiredDrive(&d) { // it is nobody's any more
				return "" // its own node knows, and starts without it
			}
		}
		return fmt.Sprintf("it is still there: %+v", s.Removals)
	}, func() {
		m.configure(slices.DeleteFunc(slices.Clone(m.drives), func(d string) bool { return d == path }))
		m.stop(startTimeout)
		m.launch()
		m.waitReady(clusterMax)
	}}
}

// replaceDrive loses a drive for good, and has an empty folder in its place.
func (x *torment) replaceDrive() change {
	x.whole()
	return x.emptyDrive(x.all[x.rnd.IntN(len(x.all))])
}

// emptyDrive is replaceDrive for a given node. The store must have its full redundancy.
func (x *torment) emptyDrive(m *member) change {
	path := m.drives[x.rnd.IntN(len(m.drives))]
	m.kill()
	if err := errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o755)); err != nil {
		x.t.Fatal(err)
	}
	m.launch()
	x.frail = true
	return change{"drive " + path + " is emptied", func(s *status.Status) string {
		for _, d := range s.Drives {
			if d.Node == m.name && d.Path == path && strings.Contains(d.Trouble, "cairn drive replace") {
				_, _, _ = x.command("drive", "replace", m.name+":"+path)
			}
		}
		return lacks(s)
	}, func() { x.frail = false }}
}

// replaceNode loses a node for good, and has another one join. The node has one drive: of ONEZONE_IA no more is
// promised to be survived.
func (x *torment) replaceNode() change {
	var list []*member
	for _, m := range x.all {
		if len(m.drives) == 1 {
			list = append(list, m)
		}
	}
	if len(list) == 0 {
		return x.retireDrive() // first
	}
	x.whole()
	m := list[x.rnd.IntN(len(list))]
	x.leave(m)
	x.frail = true
	n := x.add(m.zone, len(m.drives))
	x.join(n)
	n.waitReady(clusterMax)
	x.must("cluster", "leave", m.name)
	return change{fmt.Sprintf("node %s is lost, %s takes its place", m.name, n.name), gone(m), func() { x.frail = false }}
}

// Clients.
const (
	keysEach  = 12
	writers   = 4
	requestIn = 20 * time.Second
)

// clients write, read and list until stop is called, which waits for them and is safe to call twice.
func (x *torment) clients(s uint64) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() { x.client(ctx, i, rand.New(rand.NewPCG(s, uint64(i)+1))) })
	}
	wg.Go(func() { x.histories(ctx, s) })
	return func() { cancel(); wg.Wait() }
}

// classOf is the storage class of a key.
func (x *torment) classOf(key string) types.StorageClass {
	all := []types.StorageClass{types.StorageClassStandard, types.StorageClassStandardIa, types.StorageClassGlacierIr, types.StorageClassStandard, types.StorageClassOnezoneIa}
	if x.most > 0 {
		all = all[:4] // a write to one zone that is cut off may keep a drive there from leaving for a minute
	}
	return all[len(key)%len(all)]
}

func keyOf(client, i int) string { return fmt.Sprintf("%d/%s%d", client, strings.Repeat("k", i%5), i) }

func (x *torment) client(ctx context.Context, id int, rnd *rand.Rand) {
	for ctx.Err() == nil {
		g := x.any(rnd)
		switch n := rnd.IntN(10); {
		case n < 6:
			key := keyOf(id, rnd.IntN(keysEach))
			x.ledger.Write(key, n < 1, g.name, func(body []byte) error {
				_, err := x.write(g.client, key, body, rnd)
				return err
			})
		default:
			key := keyOf(rnd.IntN(writers), rnd.IntN(keysEach))
			_ = x.ledger.Read(key, g.name, func() ([]byte, error) { return x.get(g.client, key) })
		}
		time.Sleep(time.Duration(rnd.IntN(100)) * time.Millisecond)
	}
}

// write puts a body, a large one now and then in parts, or deletes the key if there is none. It returns the new
// version, if the bucket has versions.
func (x *torment) write(c *s3.Client, key string, body []byte, rnd *rand.Rand) (version string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestIn)
	defer cancel()
	bucket, class := x.bucket, x.classOf(key)
	if body == nil {
		out, err := c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &bucket, Key: &key})
		if err != nil {
			return "", err
		}
		return aws.ToString(out.VersionId), nil
	}
	if len(body) < 100_000 || rnd.IntN(2) == 0 {
		out, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(body), StorageClass: class})
		if err != nil {
			return "", err
		}
		return aws.ToString(out.VersionId), nil
	}
	up, err := c.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &bucket, Key: &key, StorageClass: class})
	if err != nil {
		return "", err
	}
	part, err := c.UploadPart(ctx, &s3.UploadPartInput{Bucket: &bucket, Key: &key, UploadId: up.UploadId, PartNumber: aws.Int32(1), Body: bytes.NewReader(body)})
	if err != nil {
		return "", err
	}
	out, err := c.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: &bucket, Key: &key, UploadId: up.UploadId,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{ETag: part.ETag, PartNumber: aws.Int32(1), ChecksumCRC32: part.ChecksumCRC32}}}})
	if err != nil {
		return "", err
	}
	return aws.ToString(out.VersionId), nil
}

func (x *torment) get(c *s3.Client, key string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestIn)
	defer cancel()
	body, err := get(ctx, c, x.bucket, key)
	if code(err) == "NoSuchKey" {
		return nil, nil
	}
	return body, err
}

// histories has clients contend for a few keys, round after round, and checks that what they were told can be
// explained.
func (x *torment) histories(ctx context.Context, s uint64) {
	for round := uint64(0); ctx.Err() == nil; round++ {
		bucket := fmt.Sprintf("histories-%d", round)
		made := func() bool {
			ctx, cancel := context.WithTimeout(ctx, requestIn)
			defer cancel()
			_, err := x.any(rand.New(rand.NewPCG(s, round))).client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &bucket})
			return err == nil
		}
		if !made() {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		r := linear.NewRecorder()
		w := linear.Workload{Stores: []linear.Store{&anyGate{x: x, bucket: bucket, rnd: rand.New(rand.NewPCG(s, round))}}, Keys: []string{"a", "b", "c", "d"},
			Clients: 4, Ops: 100, Timeout: 10 * time.Second, Pause: 300 * time.Millisecond, Seed: s + round}
		w.Run(ctx, r)
		if err := r.Check(30 * time.Second); err != nil && !errors.Is(err, linear.ErrUndecided) {
			x.t.Errorf("history %d: %v", round, err)
		}
	}
}

// anyGate is a bucket through any node.
type anyGate struct {
	x      *torment
	bucket string
	mu     sync.Mutex
	rnd    *rand.Rand
}

func (a *anyGate) pick() *s3store.Store {
	a.mu.Lock()
	defer a.mu.Unlock()
	return s3store.Of(a.x.any(a.rnd).client, a.bucket)
}

func (a *anyGate) Put(ctx context.Context, key string, body []byte, cond linear.Condition) error {
	return a.pick().Put(ctx, key, body, cond)
}
func (a *anyGate) Get(ctx context.Context, key string) ([]byte, error) { return a.pick().Get(ctx, key) }
func (a *anyGate) Delete(ctx context.Context, key string) error        { return a.pick().Delete(ctx, key) }
func (a *anyGate) List(ctx context.Context) (map[string]string, error) { return a.pick().List(ctx) }

// judge reads every key through every node, and tells the history of those where something is wrong.
func (x *torment) judge() {
	x.t.Helper()
	for _, key := range x.ledger.Keys() {
		for _, m := range x.all {
			var err error
			for end := time.Now().Add(stallFails); ; time.Sleep(100 * time.Millisecond) {
				err = x.ledger.Read(key, m.name, func() ([]byte, error) { return x.get(m.once(), key) })
				if err == nil || time.Now().After(end) {
					break
				}
			}
			if err != nil {
				x.t.Errorf("lost: key %q cannot be read at %s: %v", key, m.name, err)
			}
		}
	}
	acked, open, read := x.ledger.Counts()
	x.note("%d writes acknowledged, %d not answered, %d reads", acked, open, read)
	faults, text := x.ledger.Faults(), &strings.Builder{}
	if len(faults) == 0 {
		return
	}
	for _, err := range faults[:min(20, len(faults))] {
		fmt.Fprintln(text, err)
	}
	found := text.String()
	for _, key := range x.ledger.Keys() {
		if strings.Contains(found, fmt.Sprintf("key %q", key)) {
			x.ledger.Print(text, key)
		}
	}
	x.t.Errorf("%d faults; some of them, and the latest operations on their keys:\n%s", len(faults), text)
}
