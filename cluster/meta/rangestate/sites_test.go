package rangestate

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

const minuteMS = 60_000

// mSite is the state machines of one site, with bucket 1.
type mSite struct {
	*family
	name    string
	number  uint32
	skew    int64 // of its clock, ms
	rules   *metapb.ReplicationConfig
	had     map[mName]*metapb.ObjectRow // the last state of every version that it has shown
	gone    map[mName]bool
	removed map[mName]bool        // by its clients
	writes  []mWrite              // of its clients
	chunks  int                   // that commands have brought
	rights  *metapb.ReplicaRights // of the other sites
}

type mName struct {
	key string
	seq uint64
}

// nameOf returns the name of a version, which stays when its key is ordered by date.
func nameOf(r *metapb.KeyedRow) mName { return mName{string(r.Key), replication.Portable(r.Row).Seq} }

type mWrite struct {
	mName
	ms int64
}

func newSite(t testing.TB, number int) *mSite {
	s := &mSite{family: newFamily(t), name: fmt.Sprint("s", number), number: uint32(number), had: map[mName]*metapb.ObjectRow{}, gone: map[mName]bool{}, removed: map[mName]bool{}}
	s.ids = uint64(number) << 32 // nonces differ between sites
	return s
}

// at runs a command of format 3 in a group.
func (s *mSite) at(g topology.GroupID, op any) *metapb.RangeResult {
	s.t.Helper()
	cmd := s.command(op)
	cmd.Version, cmd.Site, cmd.SureMs = CommandVersion, s.number, s.now
	return s.in(g, cmd)
}

// on runs a command in the range of a key.
func (s *mSite) on(key string, op any) *metapb.RangeResult {
	s.t.Helper()
	return s.at(s.route(topology.Pos{Bucket: 1, Key: storage.Key(key)}), op)
}

func (s *mSite) groups() []topology.GroupID {
	var all []topology.GroupID
	for g := range s.machines {
		all = append(all, g)
	}
	slices.Sort(all)
	return all
}

// configure gives all ranges the bucket's row with rules for these sites.
func (s *mSite) configure(change func(*metapb.BucketRow), to ...*mSite) {
	s.t.Helper()
	yes := true
	s.rules = &metapb.ReplicationConfig{}
	for _, o := range to {
		if o != s {
			s.rules.Rules = append(s.rules.Rules, &metapb.ReplicationRule{Site: o.name, Bucket: "b", DeleteMarkers: &yes, VersionDeletes: &yes, Existing: &yes, ReplicaChanges: &yes})
		}
	}
	row := &metapb.BucketRow{Id: 1, Generation: s.id(), Versioning: metapb.Versioning_VERSIONING_ENABLED, ObjectLock: true, Replication: s.rules}
	if len(s.rules.Rules) == 0 {
		row.Replication = nil
	}
	if change != nil {
		change(row)
	}
	for _, g := range s.groups() {
		if res := s.at(g, &metapb.PutBucketOp{Row: proto.CloneOf(row)}); !res.Ok {
			s.t.Fatalf("got %v, want the range to accept the bucket", res)
		}
	}
}

// rows returns all versions and tombstones, read in small pages.
func (s *mSite) rows() (all []*metapb.KeyedRow) {
	s.t.Helper()
	for after := (*metapb.VersionPos)(nil); ; {
		page, err := s.viewOf(
			s.route(topology.Pos{Bucket: 1, Key: storage.Key(after.GetKey())}),
		).Versions(
			&metapb.VersionsQuery{Bucket: 1, After: after, Limit: 50},
		)
		testkit.Must(s.t, err)
		switch all = append(all, page.Rows...); {
		case page.More:
			after = &metapb.VersionPos{Key: all[len(all)-1].Key, Seq: all[len(all)-1].Row.Seq}
		case page.NextKey != nil:
			after = Before(page.NextKey)
		default:
			return all
		}
	}
}

// row returns a version or its tombstone, or nil.
func (s *mSite) row(n mName) *metapb.ObjectRow {
	s.t.Helper()
	if n.seq >= uint64(storage.CounterLimit) {
		return s.rowAt(n)
	}
	for _, r := range s.rows() {
		if nameOf(r) == n {
			return r.Row
		}
	}
	return nil
}

// rowAt is like row, for a position.
func (s *mSite) rowAt(n mName) *metapb.ObjectRow {
	s.t.Helper()
	page, err := s.viewOf(s.route(topology.Pos{Bucket: 1, Key: storage.Key(n.key)})).Versions(&metapb.VersionsQuery{
		Bucket: 1, After: &metapb.VersionPos{Key: []byte(n.key), Seq: n.seq + 1}, Through: &metapb.VersionPos{Key: []byte(n.key), Seq: n.seq}, Limit: 1,
	})
	testkit.Must(s.t, err)
	if len(page.Rows) == 0 {
		return nil
	}
	return page.Rows[0].Row
}

func (s *mSite) live() []*metapb.KeyedRow {
	return slices.DeleteFunc(s.rows(), func(r *metapb.KeyedRow) bool { return r.Row.RemovedMs != 0 })
}

func (s *mSite) queues(g topology.GroupID) []*metapb.QueueState {
	page, err := s.viewOf(g).Queues(&metapb.QueuesQuery{Limit: 10})
	testkit.Must(s.t, err)
	return page.Queues
}

func (s *mSite) entries(g topology.GroupID, destination string, failed bool) *metapb.EntriesPage {
	page, err := s.viewOf(g).Entries(&metapb.EntriesQuery{Bucket: 1, Destination: destination, Failed: failed, Limit: EntriesMax})
	testkit.Must(s.t, err)
	return page
}

// receive merges a row from another site, with data if that is needed.
func (s *mSite) receive(key string, row *metapb.ObjectRow) *metapb.RangeResult {
	s.t.Helper()
	op := &metapb.PutReplicaOp{Bucket: 1, Key: []byte(key), Row: proto.CloneOf(replication.Portable(row)), Rights: s.rights}
	if row.Size > 0 {
		op.Row.WriteId = s.id16()
		op.Row.Data, _ = s.data(int(row.Size))
		s.chunks++
	}
	return s.on(key, op)
}

func (s *mSite) write(key string) *metapb.RangeResult {
	s.t.Helper()
	s.chunks++
	return s.on(key, s.put(1, key, 10))
}

func idOfRow(row *metapb.ObjectRow) storage.VersionID {
	return IDOf(replication.Portable(row))
}

// expire lets a lifecycle rule act on a version: it hides the current one, and removes any other.
func (s *mSite) expire(r *metapb.KeyedRow) *metapb.RangeResult {
	s.t.Helper()
	b, err := s.viewOf(s.route(topology.Pos{Bucket: 1, Key: storage.Key(r.Key)})).Bucket(1)
	testkit.Must(s.t, err)
	e := &metapb.ExpireEntry{What: metapb.ExpireEntry_CURRENT, Key: r.Key, VersionSeq: r.Row.Seq, VersionNonce: r.Row.Nonce, MarkerNonce: s.id(), TagsHash: TagsHash(r.Row.GetAttributes().GetTags())}
	if r.Row.NoncurrentMs != 0 {
		e.What = metapb.ExpireEntry_NONCURRENT
	} else if r.Row.DeleteMarker {
		e.What = metapb.ExpireEntry_MARKER
	}
	return s.on(string(r.Key), &metapb.ExpireOp{Bucket: 1, ConfigGeneration: b.Generation, Entries: []*metapb.ExpireEntry{e}}).Entries[0]
}

func (s *mSite) update(r *metapb.KeyedRow, op *metapb.UpdateVersionOp) *metapb.RangeResult {
	id := idOfRow(r.Row)
	op.Bucket, op.Key, op.HasVersion, op.VersionSeq, op.VersionNonce = 1, r.Key, true, uint64(id.Seq), id.Nonce
	return s.on(string(r.Key), op)
}

// mesh is sites that all replicate to each other over a network that reorders, loses and repeats messages.
type mesh struct {
	t        *testing.T
	rnd      *rand.Rand
	sites    []*mSite
	now      int64
	messages []func()
	deleted  map[mName]bool // by any client
	expired  map[mName]bool // on any site; another one may have kept it
	seen     map[string]int
}

func (w *mesh) site(destination string) *mSite {
	name, _ := replication.Split(destination)
	return w.sites[slices.IndexFunc(w.sites, func(s *mSite) bool { return s.name == name })]
}

func (w *mesh) pass(ms int64) {
	w.now += ms
	for _, s := range w.sites {
		s.now = w.now + s.skew
	}
}

var meshKeys = []string{"a", "a", "a\x00", "b", "c/d", "m", "z"}

// client makes one random change on a site.
func (w *mesh) client(s *mSite) {
	key, live := meshKeys[w.rnd.IntN(len(meshKeys))], s.live()
	kind := w.rnd.IntN(13)
	if kind < 3 || len(live) == 0 {
		res := s.write(key)
		if kind == 0 {
			res = s.on(key, s.delete(1, key)).Entries[0]
		}
		// What a client has just written is what it reads, whatever the clocks of the other sites say.
		newest, _ := s.viewOf(s.route(topology.Pos{Bucket: 1, Key: storage.Key(key)})).Object(1, storage.Key(key), nil)
		if newest.GetSeq() != res.VersionSeq || storage.NumberSite(storage.Seq(res.VersionSeq)) != storage.Site(s.number) {
			w.t.Fatalf("%s wrote version %d of %q, and reads %v", s.name, res.VersionSeq, key, newest)
		}
		s.writes = append(s.writes, mWrite{mName{key, res.VersionSeq}, newest.ModifiedMs})
		return
	}
	r := live[w.rnd.IntN(len(live))]
	switch kind {
	case 3, 4:
		if s.on(string(r.Key), s.deleteVersion(1, string(r.Key), idOfRow(r.Row))).Entries[0].Ok {
			w.deleted[nameOf(r)], s.removed[nameOf(r)] = true, true
			w.seen["deleted"]++
		}
	case 5, 6:
		r = live[w.rnd.IntN(min(len(live), 3))] // so that changes of one version meet
		s.update(r, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{Tags: []*metapb.KV{{Name: "t", Value: fmt.Sprint(w.rnd.IntN(3))}}}}})
	case 10, 11, 12:
		if s.expire(r).Ok && (r.Row.NoncurrentMs != 0 || r.Row.DeleteMarker) {
			w.expired[nameOf(r)] = true
			w.seen["expired"]++
		}
	case 7:
		s.update(r, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_LegalHold{LegalHold: w.rnd.IntN(2) == 0}})
	default:
		retention := &metapb.Retention{Mode: []string{governance, compliance}[w.rnd.IntN(2)], UntilMs: s.now + 1 + w.rnd.Int64N(20*minuteMS), BypassGovernance: w.rnd.IntN(2) == 0}
		s.update(r, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Retention{Retention: retention}})
	}
}

// send puts the present state of an entry's version on the network. Its response is another message.
func (w *mesh) send(s *mSite, g topology.GroupID, destination string, seq uint64, e *metapb.QueueEntry) {
	row := s.rowAt(mName{string(e.Key), e.VersionSeq})
	if row == nil && s.row(mName{string(e.Key), e.VersionSeq}) != nil { // it has the number of its date now
		s.at(g, &metapb.SettleEntriesOp{Bucket: 1, Destination: destination, Done: []uint64{seq}})
		return
	}
	if row == nil {
		w.t.Fatalf("%s has an entry for %q %d, and no row", s.name, e.Key, e.VersionSeq)
	}
	w.messages = append(w.messages, func() {
		to, name := w.site(destination), nameOf(&metapb.KeyedRow{Key: e.Key, Row: row})
		before := to.row(name)
		res := to.receive(name.key, row)
		if before.GetAttributes().GetLegalHold() && before.RemovedMs == 0 && before.Sync.GetHoldAt() > row.GetSync().GetHoldAt() && to.row(name).RemovedMs != 0 {
			w.t.Fatalf("%s has deleted %v in spite of its legal hold", to.name, name)
		}
		op := &metapb.SettleEntriesOp{Bucket: 1, Destination: destination, Done: []uint64{seq}}
		if w.seen[res.Replica.String()]++; !res.Ok {
			if k := errs.Kind(res.Kind); k != errs.ObjectLocked && res.Replica != metapb.ReplicaOutcome_REPLICA_AHEAD {
				w.t.Fatalf("%s rejects %v: %v", destination, row, res)
			}
			op.Done, op.Failed = nil, []*metapb.FailedEntry{{Seq: seq, Error: res.Detail}}
		}
		w.messages = append(w.messages, func() {
			if res.ByDate {
				s.on(name.key, &metapb.OrderByDateOp{Bucket: 1, Key: e.Key})
				w.seen["by date"]++
			}
			s.at(g, op)
		})
	})
}

// walk reads the next page of a queue's walk. The command that records it is a message.
func (w *mesh) walk(s *mSite, g topology.GroupID, q *metapb.QueueState) {
	v, after := s.viewOf(g), q.Row.Walk.After
	if after == nil {
		after = Before([]byte(v.Bounds().Start.Key))
	}
	page, err := v.Versions(&metapb.VersionsQuery{Bucket: 1, After: after, Limit: 7})
	if !errs.Is(err, errs.WrongRange) {
		testkit.Must(w.t, err)
	}
	op := &metapb.WalkedOp{Bucket: 1, Destination: q.Destination, Running: q.Row.Walk.Running, From: q.Row.Walk.After}
	for _, r := range page.GetRows() {
		at := &metapb.VersionPos{Key: r.Key, Seq: r.Row.Seq}
		if page.More {
			op.To = at
		}
		theirs := w.site(q.Destination).rowAt(mName{string(r.Key), r.Row.Seq})
		if WalkSelects(q.Row, replication.RuleFor(s.rules, q.Destination, r.Key, r.Row), r.Row) && (theirs == nil || digestText(r.Key, theirs) != digestText(r.Key, r.Row)) {
			op.Versions = append(op.Versions, at)
		}
	}
	w.seen["walked"]++
	w.messages = append(w.messages, func() { s.at(g, op) })
}

func digestText(key []byte, row *metapb.ObjectRow) string {
	d := replication.DigestOf(key, row)
	return fmt.Sprintf("%q %d %d null=%v removed=%v %x %x %x", d.Key, d.Seq, d.Nonce, d.NullVersion, d.Removed, d.Content, d.Properties, d.Changes)
}

// sender does some work of one queue, or all of it.
func (w *mesh) sender(s *mSite, g topology.GroupID, q *metapb.QueueState, all bool) {
	for _, failed := range []bool{false, true} {
		page := s.entries(g, q.Destination, failed)
		for i, e := range page.Entries {
			if all || w.rnd.IntN(3) == 0 {
				w.send(s, g, q.Destination, page.Seqs[i], e)
			}
		}
	}
	if q.Row.Walk != nil {
		w.walk(s, g, q)
	}
	w.seen["overflows"] += int(q.Row.Overflows)
}

func (w *mesh) network() {
	for n := w.rnd.IntN(8); n > 0 && len(w.messages) > 0; n-- {
		i := w.rnd.IntN(len(w.messages))
		deliver, fate := w.messages[i], w.rnd.IntN(8)
		if fate != 0 {
			w.messages = slices.Delete(w.messages, i, i+1)
		}
		if fate != 1 {
			deliver()
		}
	}
}

// watch checks what must hold on a site at all times.
func (w *mesh) watch(s *mSite) {
	now := map[mName]bool{}
	for _, r := range s.live() {
		n := nameOf(r)
		if s.gone[n] && w.expired[n] && !s.removed[n] {
			w.seen["revived"]++
		} else if s.gone[n] {
			w.t.Fatalf("%s: the deleted version %v has returned", s.name, n)
		}
		if ms := storage.NumberMS(storage.Seq(highestNumber(r.Row))); ms > s.now+DatedAheadMaxMS(topology.FormatNewest)+1000 {
			w.t.Fatalf("%s has accepted a version that is %d minutes ahead", s.name, (ms-s.now)/minuteMS)
		}
		// Another site may replace a COMPLIANCE retention only after its end, by that site's clock.
		if was, is := s.had[n].GetAttributes(), r.Row.GetAttributes(); was.GetLockMode() == compliance && was.LockUntilMs > s.now+AheadMaxMS && (is.LockMode != compliance || is.LockUntilMs < was.LockUntilMs) {
			w.t.Fatalf("%s: the retention of %v was %v, and is %v", s.name, n, was, is)
		}
		if was, is := s.had[n].GetSync(), r.Row.GetSync(); is.GetTagsAt() < was.GetTagsAt() || is.GetHoldAt() < was.GetHoldAt() {
			w.t.Fatalf("%s: an earlier change of %v has replaced a later one: %v, then %v", s.name, n, was, is)
		}
		s.had[n], now[n] = r.Row, true
	}
	for n, row := range s.had {
		if a := row.GetAttributes(); !now[n] && !s.gone[n] && a.GetLockMode() == compliance && a.LockUntilMs > s.now+AheadMaxMS {
			w.t.Fatalf("%s: %v was deleted in spite of its retention", s.name, n)
		}
		s.gone[n] = !now[n]
	}
	w.watchReports(s)
}

// watchReports checks that a site never reports a write as arrived before it has.
func (w *mesh) watchReports(s *mSite) {
	oldest, backfill := map[string]int64{}, map[string]bool{}
	for _, g := range s.groups() {
		for _, q := range s.queues(g) {
			if _, ok := oldest[q.Destination]; !ok {
				oldest[q.Destination] = s.now + 1
			}
			if backfill[q.Destination] = backfill[q.Destination] || q.Backfill; q.OldestMs != 0 {
				oldest[q.Destination] = min(oldest[q.Destination], q.OldestMs)
			}
		}
	}
	for _, write := range s.writes[max(0, len(s.writes)-10):] {
		row := s.row(write.mName)
		if row.RemovedMs != 0 {
			continue
		}
		id := idOfRow(row)
		shown, _ := s.viewOf(s.route(topology.Pos{Bucket: 1, Key: storage.Key(write.key)})).Object(1, storage.Key(write.key), &id)
		status := shown.GetSync().GetStatus()
		w.seen[status.String()]++
		for destination, ms := range oldest {
			if (write.ms < ms && !backfill[destination] || status == metapb.ReplicationStatus_COMPLETED) && w.site(destination).row(write.mName) == nil {
				w.t.Fatalf("%s does not have %v of %s, whose status is %v, although all before %d has arrived", destination, write, s.name, status, ms)
			}
		}
	}
}

// drain ends all locks and lets the network work until no queue has anything left.
func (w *mesh) drain() {
	for range 200 {
		w.pass(60 * minuteMS)
		busy := false
		for _, s := range w.sites {
			for _, r := range s.live() {
				if r.Row.GetAttributes().GetLegalHold() {
					s.update(r, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_LegalHold{}})
				}
			}
			for _, g := range s.groups() {
				for _, q := range s.queues(g) {
					busy = busy || q.OldestMs != 0
					w.sender(s, g, q, true)
				}
			}
		}
		if !busy && len(w.messages) == 0 {
			return
		}
		for len(w.messages) > 0 {
			deliver := w.messages[0]
			w.messages = w.messages[1:]
			deliver()
		}
		for _, s := range w.sites {
			w.watch(s)
		}
	}
	w.t.Fatal("the queues never become empty")
}

func runMesh(t *testing.T, seed uint64, seen map[string]int) {
	w := &mesh{t: t, rnd: rand.New(rand.NewPCG(seed, 30)), now: 1_700_000_000_000, deleted: map[mName]bool{}, expired: map[mName]bool{}, seen: seen}
	for i := range 2 + int(seed%2) {
		s := newSite(t, i+1)
		s.rights = &metapb.ReplicaRights{ReleaseHold: true, ShortenRetention: true, BypassGovernance: true, Exact: seed%2 == 0}
		s.skew = w.rnd.Int64N(8*minuteMS) - 4*minuteMS
		w.sites = append(w.sites, s)
	}
	w.pass(0)
	for i, s := range w.sites { // null versions and plain counters from an earlier format
		s.bucket(1, metapb.Versioning_VERSIONING_NEVER)
		for range 10 * i {
			s.ok(&metapb.CreateUploadOp{Bucket: 1, Key: []byte("u"), Row: &metapb.UploadRow{WriteId: s.id16()}}) // counters of two sites must not meet
		}
		s.writes = append(s.writes, mWrite{mName{"a", s.ok(s.put(1, "a", 10)).VersionSeq}, s.now})
		s.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
		s.writes = append(s.writes, mWrite{mName{"b", s.ok(s.put(1, "b", 10)).VersionSeq}, s.now})
		s.chunks += 2
		limit := uint64(3 + w.rnd.IntN(30))
		s.configure(func(b *metapb.BucketRow) { b.Replication.QueueMax = limit }, w.sites...)
		if w.rnd.IntN(2) == 0 { // during the walk for existing objects
			s.split(testGroup, 1, "b")
		}
	}
	for step := range 400 {
		s := w.sites[w.rnd.IntN(len(w.sites))]
		g := s.groups()[w.rnd.IntN(len(s.machines))]
		switch n := w.rnd.IntN(100); {
		case n < 35:
			w.client(s)
		case n < 50:
			queues := s.queues(g)
			w.sender(s, g, queues[w.rnd.IntN(len(queues))], false)
		case n < 90:
			w.network()
		case n < 98:
			w.pass(w.rnd.Int64N(minuteMS))
		default:
			key := meshKeys[w.rnd.IntN(len(meshKeys))]
			if g = s.route(topology.Pos{Bucket: 1, Key: storage.Key(key)}); s.viewOf(g).Bounds().Start.Key != storage.Key(key) {
				s.split(g, 1, key)
				w.seen["split"]++
			}
		}
		if step == 300 && seed%3 == 0 {
			s.skew += []int64{32 * dayMS, 30 * minuteMS}[seed%2] // refused, or accepted
		}
		w.watch(s)
	}
	w.drain()
	w.compare()
}

// compare checks that all sites have the same versions, that nothing is missing, and that their rows are consistent.
func (w *mesh) compare() {
	for _, s := range w.sites {
		first := w.sites[0]
		for _, r := range append(first.live(), s.live()...) {
			n := nameOf(r)
			if a, b := first.row(n), s.row(n); a == nil || b == nil || digestText(r.Key, a) != digestText(r.Key, b) {
				w.t.Fatalf("%v on %s:\n%v\nand on %s:\n%v", n, first.name, a, s.name, b)
			}
		}
		for _, write := range s.writes {
			if removed := s.row(write.mName).RemovedMs != 0; removed != w.deleted[write.mName] && (!removed || !w.expired[write.mName]) {
				w.t.Fatalf("%s: %v was deleted by a client: %v; is deleted: %v", s.name, write, !removed, removed)
			}
		}
		var last []byte
		for _, r := range s.live() {
			if first := !bytes.Equal(r.Key, last); first != (r.Row.NoncurrentMs == 0) {
				w.t.Fatalf("%s: version %d of %q is the newest: %v, and noncurrent since %d", s.name, r.Row.Seq, r.Key, first, r.Row.NoncurrentMs)
			}
			last = r.Key
		}
		over, chunks := map[CounterOf]*metapb.CounterRow{}, 0
		for _, g := range s.groups() {
			if found, _ := examined(w.t, s.db, over, g); len(found) > 0 {
				w.t.Fatalf("%s: got the problems %v, want consistent rows", s.name, found)
			}
			testkit.Must(w.t, s.viewOf(g).Walk(func(it *Item) error {
				chunks += len(it.Object.GetData().GetChunks()) + len(it.Garbage.GetChunks())
				return it.Err
			}))
		}
		if wrong := off(over); len(wrong) > 0 || chunks != s.chunks {
			w.t.Fatalf("%s: wrong counters %v; %d of %d chunks are in a row", s.name, wrong, chunks, s.chunks)
		}
	}
}

var meshSeeds = flag.Uint64("meshes", 6, "random histories of sites to run")

// TestSitesConverge: two or three sites that all accept writes end with the same versions in the same order, although
// messages are reordered, lost and repeated, queues overflow, ranges split and clocks differ.
func TestSitesConverge(t *testing.T) {
	tier.CI(t)
	seen := map[string]int{}
	for seed := range *meshSeeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { runMesh(t, seed, seen) })
	}
	for _, what := range []string{"deleted", "expired", "by date", "walked", "overflows", "split", "REPLICA_STORED", "REPLICA_KNOWN", "REPLICA_AHEAD", "REPLICA_REJECTED", "PENDING", "COMPLETED"} {
		if seen[what] == 0 && !t.Failed() && *meshSeeds >= 6 && len(seen) > 0 {
			t.Errorf("the histories never had the case %s", what)
		}
	}
}

func TestNewVersionIsAboveACountedOneWithALaterDate(t *testing.T) {
	s := newSite(t, 1)
	s.configure(nil)
	s.write("k")
	if res := s.receive("k", &metapb.ObjectRow{Seq: 22, Nonce: 7, Size: 10, ModifiedMs: s.now + minuteMS}); !res.Ok || !res.ByDate {
		t.Fatalf("the counted version gets %v, want it to be ordered by its date", res)
	}
	written := s.write("k").VersionSeq
	if first := s.live()[0].Row.Seq; first != written || s.live()[1].Row.Seq > written {
		t.Errorf("the versions are %v, want %d to be the newest", s.live(), written)
	}
}
