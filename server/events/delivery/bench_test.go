package delivery

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/wait"
)

// longQueue is a range whose events for the target "a" are generated when they are read, so that they take no memory.
type longQueue struct {
	rangestate.Reader
	events uint64
}

func (longQueue) Led() []topology.GroupID { return []topology.GroupID{1} }

func (q longQueue) Read(_ context.Context, _ topology.GroupID, fn func(rangestate.Reader) error) error {
	return fn(q)
}

func (longQueue) Propose(context.Context, topology.GroupID, *metapb.RangeCommand) (*metapb.RangeResult, error) {
	return nil, errors.New("the queue does not change")
}

func (longQueue) Targets(context.Context) ([]*metapb.SysTarget, error) {
	return []*metapb.SysTarget{{Name: "a"}}, nil
}

func (q longQueue) EventState() (rangestate.EventState, error) {
	queue := rangestate.EventTarget{Name: "a", Row: &metapb.EventTargetRow{Queued: q.events}}
	return rangestate.EventState{Log: &metapb.EventLogRow{Newest: q.events}, Targets: []rangestate.EventTarget{queue}}, nil
}

func (q longQueue) Events(query *rangestate.EventQuery) (page rangestate.EventPage, err error) {
	for page.Next = query.After; page.Next < q.events && len(page.Items) < query.Limit; {
		page.Next++
		key := fmt.Appendf(nil, "folder/some-object-with-a-longer-name-%08d", page.Next)
		row := &metapb.EventRow{Type: 1, BucketName: "photos", Key: key, Target: "a"}
		page.Items = append(page.Items, rangestate.EventItem{Seq: page.Next, Row: row})
	}
	page.More = page.Next < q.events
	return page, nil
}

// BenchmarkQueueMemory measures the live heap of a target that accepts nothing, once its window is full.
//
//	go test -run '^$' -bench QueueMemory -benchtime 1x ./server/events/delivery
func BenchmarkQueueMemory(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for _, events := range []uint64{100_000, 10_000_000} {
		b.Run(fmt.Sprint(events), func(b *testing.B) {
			for b.Loop() {
				before, to := heap(), &place{down: true}
				opener := OpenerFunc(func(*metapb.SysTarget) (target.Target, error) { return to.opened(), nil })
				w, err := New(Config{Meta: longQueue{events: events}, Opener: opener, Time: func() topology.Time { return topology.Time{} }})
				testkit.Must(b, err)
				wait.Until(b, time.Minute, "the window is full", func() bool {
					w.dests.mu.Lock()
					defer w.dests.mu.Unlock()
					d := w.dests.byName["a"]
					return d != nil && d.buffered >= w.cfg.WindowBytes
				})
				time.Sleep(time.Second) // in which it must not grow further
				b.ReportMetric(heap()-before, "MiB")
				w.Close()
			}
		})
	}
}
