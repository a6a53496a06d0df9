package rangestate

import (
	"fmt"
	"slices"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
	"cairn/test/testkit"
)

const historyBenchKeys = 20000

// historyBench is a bucket whose objects were all written before the time morning.
type historyBench struct {
	*mSite
	b       *testing.B
	morning int64
}

func newHistoryBench(b *testing.B, v metapb.Versioning, days uint32) *historyBench {
	b.StopTimer()
	b.ReportAllocs()
	h := &historyBench{mSite: newSite(b, 1), b: b}
	h.configure(withHistory(v, days))
	h.prepare(h.overwrite)
	h.morning = h.moment()
	return h
}

func (h *historyBench) overwrite(key string) any { return typicalPut(h.store, key) }

func (h *historyBench) entry(op any) topology.Entry {
	cmd := h.command(op)
	if cmd.Version = CommandVersion; cmd.GetPutObject() != nil {
		cmd.Id = cmd.GetPutObject().Row.WriteId // as from a gateway
	}
	return topology.Entry{TimeMS: h.now, Data: got(cmd.MarshalVT())}
}

func (h *historyBench) forEachKey(op func(key string) any) (entries []topology.Entry) {
	for i := range historyBenchKeys {
		entries = append(entries, h.entry(op(fmt.Sprintf("folder/some-object-%08d", i))))
	}
	return entries
}

func (h *historyBench) prepare(op func(key string) any) {
	applyEntries(h.b, h.db, h.m, h.forEachKey(op))
	testkit.Must(h.b, h.db.Flush())
}

// measure applies the entries in batches. It includes the flush, because hidden rows are larger than garbage rows.
func (h *historyBench) measure(entries []topology.Entry, batch int) {
	h.b.StartTimer()
	for some := range slices.Chunk(entries, batch) {
		applyEntries(h.b, h.db, h.m, some)
	}
	testkit.Must(h.b, h.db.Flush())
	h.b.StopTimer()
}

func reportKeys(b *testing.B) {
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*historyBenchKeys), "ns/key")
	b.ReportMetric(float64(b.N*historyBenchKeys)/b.Elapsed().Seconds(), "keys/s")
}

// BenchmarkHistoryCost measures one replica's work for requests with and without history. An operation is a pass over
// all keys.
func BenchmarkHistoryCost(b *testing.B) {
	requests := map[string]func(*historyBench){
		"put":    func(h *historyBench) { h.measure(h.forEachKey(h.overwrite), 16) },
		"delete": func(h *historyBench) { h.measure(h.forEachKey(func(key string) any { return h.delete(1, key) }), 16) },
		"list": func(h *historyBench) {
			h.prepare(h.overwrite)
			testkit.Must(h.b, h.db.Compact(h.b.Context(), []byte{0}, []byte{0xff}, false))
			h.b.StartTimer()
			for page := (Page{Truncated: true}); page.Truncated; {
				page = got(h.viewOf(testGroup).ListCurrent(1, "folder/", "/", page.Next, 1000))
			}
			h.b.StopTimer()
		},
	}
	for _, name := range sortedKeys(requests) {
		for _, days := range []uint32{0, 7} {
			b.Run(fmt.Sprintf("%s/days=%d", name, days), func(b *testing.B) {
				h := newHistoryBench(b, versioningOff, days)
				for range b.N {
					requests[name](h)
					h.prepare(h.overwrite)
				}
				reportKeys(b)
			})
		}
	}
}

// BenchmarkHistoryRead measures the read of a plan, and the scan for ended rows, with one hidden version of each key.
func BenchmarkHistoryRead(b *testing.B) {
	for name, due := range map[string]*metapb.HistoryDue{"plan": nil, "nothing due": {}} {
		b.Run(name, func(b *testing.B) {
			h := newHistoryBench(b, versioningOff, 7)
			h.prepare(h.overwrite)
			b.StartTimer()
			for range b.N {
				for q := (&metapb.HistoryQuery{Bucket: 1, Limit: 2000, Due: due, After: Before(nil)}); q.After != nil; {
					q.After = got(h.viewOf(testGroup).History(q)).Next
				}
			}
			reportKeys(b)
		})
	}
}

// BenchmarkHistoryRestore measures one replica's work to restore overwritten keys, and to undo that.
func BenchmarkHistoryRestore(b *testing.B) {
	for _, v := range []metapb.Versioning{versioningOff, versioningOn} {
		b.Run(v.String(), func(b *testing.B) {
			h := newHistoryBench(b, v, 7)
			h.prepare(h.overwrite)
			times := []int64{h.morning, h.moment()}
			for i := range b.N {
				var entries []topology.Entry
				for keys := range slices.Chunk(h.planRestore(times[i%2]).Entries, HistoryBatchMax/2) {
					entries = append(entries, h.entry(&metapb.RestoreKeysOp{Bucket: 1, Entries: keys}))
				}
				h.measure(entries, 1)
				if left := h.planRestore(times[i%2]).Entries; len(left) > 0 {
					b.Fatalf("%d keys were not restored", len(left))
				}
			}
			reportKeys(b)
		})
	}
}
