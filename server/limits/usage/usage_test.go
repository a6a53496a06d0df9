package usage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/iamtest"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

const day = 24 * time.Hour

// store is a system group in memory, with a clock and the sizes of its buckets.
type store struct {
	iamtest.Meta
	t         testing.TB
	id        string
	now       time.Time
	ahead     time.Duration // of the clock, without a proof
	sizes     map[subject]int64
	peer      *store
	secondary bool
	faults    *rand.Rand // nil: commands succeed
	delayed   []*metapb.SysCommand
	fetched   int // rows
}

func newStore(t testing.TB, id string) *store {
	return &store{t: t, id: id, now: time.Date(2026, 12, 1, 0, 30, 0, 0, time.UTC), sizes: map[subject]int64{}}
}

// Sys may lose the response, or deliver the command late, as during a change of the leader.
func (s *store) Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	if s.faults != nil {
		switch s.faults.IntN(5) {
		case 0:
			_, _ = s.Meta.Sys(ctx, cmd)
			return nil, errors.New("no response")
		case 1:
			s.delayed = append(s.delayed, cmd)
			return nil, errors.New("no response")
		case 2:
			for ; len(s.delayed) > 0; s.delayed = s.delayed[1:] {
				_, _ = s.Meta.Sys(ctx, s.delayed[0])
			}
		}
	}
	return s.Meta.Sys(ctx, cmd)
}

func (s *store) MirrorPeer(context.Context) (string, bool, error) { return "peer", s.secondary, nil }

func (s *store) FetchUsage(ctx context.Context, _, after string, hash []byte) ([]*sitepb.Item, error) {
	items, err := s.peer.node(0).Page(ctx, after, hash)
	s.fetched += len(items)
	return items, err
}

// node starts a process.
func (s *store) node(n int) *Service {
	return New(Config{
		Meta: s, Node: topology.NodeID(fmt.Sprint(n)), Accounts: iamtest.Accounts(), Peer: s,
		StoreID: func() string { return s.id },
		Now:     func() time.Time { return s.now.Add(s.ahead) }, Time: func() topology.Time { return topology.TimeOf(s.now.UnixMilli()) },
		Sizes: func(_ context.Context, fn func(*status.BucketUsage) error) (err error) {
			for b, n := range s.sizes {
				classes := []status.ClassUsage{{Class: "STANDARD", UploadBytes: n - n/4}, {Class: "GLACIER", Bytes: n / 4}}
				err = errors.Join(err, fn(&status.BucketUsage{Bucket: b.bucket, Owner: b.account, Classes: classes}))
			}
			return err
		},
	})
}

// succeed repeats a step while faults make it fail.
func (s *store) succeed(step func(context.Context) (int, error)) {
	s.t.Helper()
	for _, err := step(s.t.Context()); err != nil; _, err = step(s.t.Context()) {
		if s.faults == nil {
			s.t.Fatal(err)
		}
	}
}

// work does all periodic work, after one read of each of the buckets.
func (s *store) work(read ...subject) {
	s.t.Helper()
	n := s.node(0)
	for _, b := range read {
		n.Count(b.account, b.bucket, false, 0, 1)
	}
	s.succeed(n.Flush)
	s.succeed(n.measure)
	testkit.Must(s.t, n.expire(s.t.Context()))
	if s.peer != nil {
		testkit.Must(s.t, (&puller{Service: n}).step(s.t.Context()))
	}
}

func (s *store) report(q status.UsageQuery) *status.UsageReport {
	s.t.Helper()
	r, err := s.node(0).Report(s.t.Context(), q, "")
	testkit.Must(s.t, err)
	return r
}

func (s *store) wantTotal(month string, reads, byteDays int64, note string) {
	s.t.Helper()
	r := s.report(status.UsageQuery{Month: month})
	if notes := strings.Join(r.Notes, " "); r.Total.Reads != reads || r.Total.ByteDays != byteDays || !strings.Contains(notes, note) {
		s.t.Fatalf("%s, %s: got %+v and %q, want %d reads, %d byte-days and %q", s.id, month, r.Total, notes, reads, byteDays, note)
	}
}

func photos() subject { return subject{"root-id", "photos"} }

func manyBuckets(n int) (all []subject) {
	for i := range n {
		all = append(all, subject{"root-id", fmt.Sprint("bucket-", i)})
	}
	return all
}

func TestMonthIsExactDespiteLostResponsesAndRestarts(t *testing.T) {
	s, random := newStore(t, "west"), rand.New(rand.NewPCG(seed.Of(t), 0))
	s.faults = random
	nodes, want := []*Service{s.node(0), s.node(1), s.node(2)}, map[subject]*status.UsageLine{}
	var buckets []subject
	for i := range 6 { // both accounts have had each name
		a := iamtest.Accounts()[i%2]
		buckets = append(buckets, subject{a.ID, fmt.Sprint("b", i/2)})
		want[buckets[i]] = &status.UsageLine{Account: a.Name, Bucket: buckets[i].bucket}
	}
	for ; s.now.Month() == time.December; s.now = s.now.Add(6 * time.Hour) {
		if off := s.now.Day()%10 > 7; !off {
			for range 20 {
				b, write, size := buckets[random.IntN(6)], random.Int64N(2), random.Int64N(1<<32)
				nodes[random.IntN(3)].Count(b.account, b.bucket, write == 1, size, size/3)
				l := want[b]
				l.Reads, l.Writes, l.BytesIn, l.BytesOut = l.Reads+1-write, l.Writes+write, l.BytesIn+size, l.BytesOut+size/3
			}
			s.sizes[buckets[random.IntN(6)]] = random.Int64N(1 << 50)
			delete(s.sizes, buckets[random.IntN(6)])
			for i, n := range nodes {
				if _, err := n.Flush(t.Context()); err == nil && random.IntN(3) == 0 {
					nodes[i] = s.node(i)
				}
			}
			s.succeed(nodes[random.IntN(3)].measure)
		}
		for b, n := range s.sizes {
			if s.now.Hour() == 18 {
				want[b].AddByteDays("STANDARD", n-n/4)
				want[b].AddByteDays("GLACIER", n/4)
			}
		}
	}
	for _, n := range nodes {
		s.succeed(n.Flush)
	}
	for _, l := range want {
		l.AverageBytes = l.ByteDays / 31
		if got := s.report(status.UsageQuery{Month: "last", Account: l.Account, Bucket: l.Bucket}).Lines; !reflect.DeepEqual(got, []status.UsageLine{*l}) {
			t.Errorf("got %+v, want %+v", got, *l)
		}
	}
	if mark, _ := s.ConfigMark(); mark != 0 {
		t.Errorf("gateways dropped their caches %d times, want never", mark)
	}
}

func TestIdleStoreWritesNothingAndOldMonthsExpire(t *testing.T) {
	s := newStore(t, "west")
	s.sizes[photos()] = 100
	s.work(photos())
	for before := s.Changes(); s.now.Month() == time.December; s.now = s.now.Add(day) {
		if s.work(); s.Changes() != before {
			t.Fatalf("%v: the idle store has written, want no change", s.now)
		}
	}
	s.now = s.now.AddDate(1, 0, 9) // it was off for a year
	s.sizes[photos()] = 1
	s.work()
	s.wantTotal("2026-12", 1, 3100, "")
	s.wantTotal("2027-02", 0, 2800, "")
	s.wantTotal("this", 0, 901, "")
	s.now = s.now.AddDate(0, 2, 0)
	if s.work(); len(s.Rows()) != 2*14+1 {
		t.Errorf("got %d rows, want a bucket and a marker for 14 months, and the node's", len(s.Rows()))
	}
}

func TestWrongClockChangesNoSizesAndRemovesNothing(t *testing.T) {
	s := newStore(t, "west")
	s.sizes[photos()] = 100
	s.work()
	s.now, s.sizes[photos()] = s.now.AddDate(0, 1, 5), 200
	s.work()
	before := s.Changes()
	s.sizes[photos()] = 300
	for _, s.ahead = range []time.Duration{day, 1000 * day, -day, -10 * day} {
		_, _ = s.node(0).measure(t.Context())
		if testkit.Must(t, s.node(0).expire(t.Context())); s.Changes() != before {
			t.Fatalf("a clock that is %v ahead has changed the history, want no change", s.ahead)
		}
	}
}

func TestStoresConvergeAndCountNothingTwice(t *testing.T) {
	west, east := newStore(t, "west"), newStore(t, "east")
	west.peer, east.peer, east.secondary = east, west, true
	west.sizes[photos()], east.sizes[photos()] = 100, 90
	west.work(manyBuckets(600)[:400]...)
	east.work(manyBuckets(600)[300:]...)
	west.work()
	before := west.Changes() + east.Changes() + west.fetched + east.fetched
	for _, s := range []*store{east, west} {
		s.work()
		s.wantTotal("this", 700, 100, "")
	}
	if west.Changes()+east.Changes()+west.fetched+east.fetched != before {
		t.Error("equal stores have sent or written rows, want neither")
	}
	west.secondary, east.secondary, east.now = true, false, east.now.Add(-time.Minute)
	east.work()
	west.work()
	west.wantTotal("this", 700, 90, "")
}

func TestDamagedRowIsReportedAndStopsNothing(t *testing.T) {
	s := newStore(t, "west")
	s.work(photos())
	s.Damage(photos().key(s.now), []byte("\x01{"))
	found := 0
	if err := Check(t.Context(), s, func(_, _ string) { found++ }); err != nil || found != 1 {
		t.Errorf("got %d problems and %v, want 1", found, err)
	}
	s.wantTotal("this", 0, 0, "damaged records: 1")
	s.work(photos())
	s.wantTotal("this", 1, 0, "damaged records: 1")
}

func TestFormerPrimaryCarriesNoOldSizesIntoTheNextMonth(t *testing.T) {
	for _, size := range []int64{0, 10, 2000} {
		west, east := newStore(t, "west"), newStore(t, "east")
		east.peer, east.secondary, west.sizes[photos()] = west, true, 1000
		west.work()
		east.work()
		east.peer, east.secondary, east.sizes[photos()] = nil, false, size
		for _, pause := range []time.Duration{10 * day, 40 * day} {
			east.now = east.now.Add(pause)
			east.work()
		}
		west.now = east.now
		west.work() // before it learns of the failover
		west.secondary, west.peer, east.peer = true, east, west
		for _, s := range []*store{east, west} {
			s.work()
			s.wantTotal("this", 0, 20*size, "")
		}
	}
}

func TestDeletedBucketLeavesLaterMonths(t *testing.T) {
	s := newStore(t, "west")
	s.sizes[photos()] = 100
	s.work()
	clear(s.sizes)
	s.work()
	s.now = s.now.AddDate(0, 2, 0)
	s.work()
	s.wantTotal("last", 0, 0, "No usage")
	if _, exists := s.Rows()[photos().key(s.now)]; exists {
		t.Error("the bucket has a row two months after its deletion, want none")
	}
}

func TestLostSizeIsReportedUntilItIsMeasuredAgain(t *testing.T) {
	for _, size := range []int64{0, 100} {
		s := newStore(t, "west")
		s.sizes[photos()] = 100
		s.work()
		s.Damage(photos().key(s.now), []byte("\x01{"))
		s.now, s.sizes[photos()] = s.now.AddDate(0, 2, 9), size
		s.work()
		s.wantTotal("last", 0, 0, "damaged records: 1")
		s.wantTotal("this", 0, size, "damaged records: 1")
		s.now = s.now.AddDate(0, 1, 0)
		s.work()
		if notes := fmt.Sprint(s.report(status.UsageQuery{}).Notes); strings.Contains(notes, "damaged") {
			t.Errorf("got %s in the month after the measurement, want no warning", notes)
		}
	}
}

func TestTooManyBucketsKeepTheAccountExact(t *testing.T) {
	tier.Release(t)
	s := newStore(t, "west")
	s.work(manyBuckets(pendingMax + 10)...)
	s.sizes[photos()] = 100
	s.work(photos())
	if s.wantTotal("this", pendingMax+11, 100, "too many buckets"); len(s.Rows()) != pendingMax+3 {
		t.Errorf("got %d rows, want %d", len(s.Rows()), pendingMax+3)
	}
}

func TestRowsHaveTheDocumentedSize(t *testing.T) {
	s := newStore(t, "0123456789abcdef0123456789abcdef")
	for n := s.node(0); s.now.Month() == time.December; s.now = s.now.Add(day) {
		for i := range 2000 {
			n.Count("root-id", "photos", i%2 == 0, 1<<20, 1<<20)
		}
		s.sizes[photos()] += 1 << 30
		s.succeed(n.Flush)
		s.succeed(n.measure)
	}
	if size := len(s.Rows()[photos().key(s.now.Add(-day))].Value); size > 3000 {
		t.Errorf("a busy month has %d bytes, want at most 3 KB", size)
	}
}

func TestMonthsAreParsedAsPeopleWriteThem(t *testing.T) {
	for want, texts := range map[string]string{
		"2026-12": "2026-12|2026/12|12/2026|12.2026|202612|Dec 2026|December, 2026|2026-dec| DECEMBER |12",
		"2027-02": "last|last month|previous-month|feb|2027-2|02",
		"2027-03": "|this|current|march",
		"":        "2026|2026-13|12/26|2026-12-24|0|soon",
	} {
		for text := range strings.SplitSeq(texts, "|") {
			got, err := parseMonth(text, time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC))
			if (err != nil) != (want == "") || err == nil && got.Format(monthLayout) != want {
				t.Errorf("%q: got %v and %v, want %q", text, got, err, want)
			}
		}
	}
}

// BenchmarkCount measures what the history adds to each request.
func BenchmarkCount(b *testing.B) {
	n, account := newStore(b, "west").node(0), strings.Repeat("a", 64)
	n.cfg.Now = time.Now
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			n.Count(account, "photos", false, 0, 4096)
		}
	})
}
