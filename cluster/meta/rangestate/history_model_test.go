package rangestate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// historyWorld runs random commands on a bucket with history, and remembers what clients saw after each one.
type historyWorld struct {
	*mSite
	rnd  *rand.Rand
	past map[int64]string // by time
}

func (w *historyWorld) key() string { return []string{"a", "a\x00", "b", "c/d", "e"}[w.rnd.IntN(5)] }

// visible describes all versions as clients read them.
func (w *historyWorld) visible() (text string) {
	for _, r := range w.rows() {
		v, id := w.viewAt(r.Key), IDOf(r.Row)
		byID, _ := v.Object(1, storage.Key(r.Key), &id) // a delete marker comes with an error
		newest, _ := v.Object(1, storage.Key(r.Key), nil)
		text += fmt.Sprintln(r.Key, id, r.Row.Etag, r.Row.ModifiedMs, r.Row.NoncurrentMs == 0, byID.GetSeq(), newest.GetSeq())
	}
	return text
}

func (w *historyWorld) upload(key string) {
	up := w.on(key, &metapb.CreateUploadOp{Bucket: 1, Key: []byte(key), Row: &metapb.UploadRow{WriteId: w.id16()}}).VersionSeq
	w.on(key, w.part(key, up, 1, 10))
	w.chunks++
	w.on(key, &metapb.CompleteUploadOp{Bucket: 1, Key: []byte(key), UploadSeq: up, UploadGeneration: 2, Etag: "parts", Parts: []*metapb.ManifestPart{{Number: 1, Size: 10}}})
}

func (w *historyWorld) changeVersion(r *metapb.KeyedRow) {
	switch n, choice := (mName{string(r.Key), r.Row.Seq}), w.rnd.IntN(4); {
	case choice == 0 && !Hidden(r.Row):
		w.expire(r)
	case choice == 1 && !Hidden(r.Row):
		w.erase(n, false)
	case len(w.stored(n).GetData().GetChunks()) > 0:
		op := w.rewriting(n)
		if choice == 2 {
			op.StorageClass = "REDUCED_REDUNDANCY"
		}
		w.chunks++
		w.on(n.key, op)
	}
}

func (w *historyWorld) splitOrMerge(key string) {
	g := w.route(topology.Pos{Bucket: 1, Key: storage.Key(key)})
	if b := w.viewOf(g).Bounds(); b.Start.Key != storage.Key(key) && w.rnd.IntN(2) == 0 {
		w.split(g, 1, key)
	} else if first := w.viewOf(testGroup).Bounds(); first.End.Bucket != 0 {
		w.merge(testGroup, w.route(first.End))
	}
}

func (w *historyWorld) restoreToThePast() {
	maps.DeleteFunc(w.past, func(ms int64, _ string) bool { return ms < w.now-7*dayMS })
	times := slices.Sorted(maps.Keys(w.past))
	at := times[w.rnd.IntN(len(times))]
	op := w.planRestore(at)
	w.splitOrMerge(w.key())
	w.mustRestore(op)
	if now := w.visible(); now != w.past[at] {
		w.t.Fatalf("a restore to %d gives\n%swant\n%s", at, now, w.past[at])
	}
}

func (w *historyWorld) freeEnded() {
	for _, r := range w.history(&metapb.HistoryQuery{Due: &metapb.HistoryDue{EndedMs: w.now}}) {
		w.on(string(r.Key), freeing(mName{string(r.Key), r.Row.Seq}, 0))
	}
	for _, g := range w.groups() {
		w.at(g, &metapb.ExpandDoomedOp{})
		w.at(g, &metapb.SweepOp{})
		w.machines[g].Reset()
	}
}

func (w *historyWorld) step(versioned bool) {
	switch n, key, rows := w.rnd.IntN(16), w.key(), w.history(&metapb.HistoryQuery{}); {
	case n < 4 || len(rows) == 0:
		w.write(key)
	case n < 5:
		w.upload(key)
	case n < 7:
		w.on(key, w.delete(1, key))
	case n < 11:
		w.changeVersion(rows[w.rnd.IntN(len(rows))])
	case n < 14:
		w.restoreToThePast()
	case n < 15 && versioned:
		w.configure(withHistory([]metapb.Versioning{versioningOn, versioningSuspended}[w.rnd.IntN(2)], 7))
	default:
		w.now += 2 * dayMS
		w.freeEnded()
	}
}

// checkChunks checks that each chunk is in exactly one row, and returns how many are not garbage.
func (w *historyWorld) checkChunks() (inUse int) {
	named := map[string]bool{}
	for _, g := range w.groups() {
		v := w.viewOf(g)
		testkit.Must(w.t, v.Walk(func(it *Item) error {
			used := slices.Concat(it.Object.GetData().GetChunks(), it.Part.GetData().GetChunks())
			inUse += len(used)
			for _, c := range append(used, it.Garbage.GetChunks()...) {
				if named[string(c.Id)] {
					return fmt.Errorf("two rows name the chunk %x", c.Id)
				}
				named[string(c.Id)] = true
			}
			if it.Object != nil { // its parts must exist
				return second(v.Segments(1, it.Key, it.Object, 0, int64(it.Object.Size), 1))
			}
			return it.Err
		}))
	}
	if len(named) != w.chunks {
		w.t.Fatalf("rows name %d chunks, want %d", len(named), w.chunks)
	}
	return inUse
}

// checkSurvey checks that the pass by which data is moved and encrypted finds every version once.
func (w *historyWorld) checkSurvey() {
	var found, want []string
	for _, r := range w.history(&metapb.HistoryQuery{}) {
		want = append(want, fmt.Sprint(r.Key, r.Row.Seq, Hidden(r.Row)))
	}
	for q := (&SurveyQuery{Bucket: 1, Hidden: true, Limit: 3, After: &LifecyclePos{}}); q.After != nil; {
		page := got(w.viewAt([]byte(q.After.Key)).Survey(q))
		for _, r := range page.Rows {
			found = append(found, fmt.Sprint(r.Key, r.Object.Seq, Hidden(r.Object)))
		}
		if q.After = page.Next; q.After == nil && page.Bounds.End.Bucket != 0 {
			q.After = &LifecyclePos{Key: page.Bounds.End.Key}
		}
	}
	if !slices.Equal(found, want) {
		w.t.Fatalf("a survey finds %v, want %v", found, want)
	}
}

func TestRestoresGiveThePastAndEveryChunkHasOneRow(t *testing.T) {
	tier.CI(t)
	w := &historyWorld{mSite: historySite(t, versioningOff), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), past: map[int64]string{}}
	for step := 0; step < 600 && !t.Failed(); step++ {
		w.past[w.moment()] = w.visible()
		w.step(step > 150)
		w.checkChunks()
		w.checkSurvey()
		w.sound(t)
	}
	w.mustRestore(w.planRestore(0))
	w.now += 7 * dayMS
	w.freeEnded()
	if rows, chunks := w.history(&metapb.HistoryQuery{}), w.checkChunks(); len(rows)+chunks > 0 {
		t.Fatalf("got %v and %d chunks after the end of history, want none", rows, chunks)
	}
	w.sound(t)
}
