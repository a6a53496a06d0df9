package metrics

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"cairn/server/status"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
)

// History keeps a day of traffic by minute, in about 200 KB. It costs requests nothing, because it reads the existing
// counters every few seconds.
type History struct {
	metrics *Metrics
	now     func() time.Time

	mu      sync.Mutex
	minutes [minutesKept]status.TrafficPoint // by minutes since 1970; At shows to which day a minute belongs
	last    status.TrafficPoint              // the counters at the last read

	// The last reads that were at least rateWindow apart, the earlier one first.
	window [2]status.TrafficPoint
}

const (
	minutesKept = 24 * 60
	sampleEvery = 5 * time.Second
	rateWindow  = 500 * time.Millisecond
	pointsMax   = 100 // in one response
)

// NewHistory returns an empty History.
func NewHistory(m *Metrics, now func() time.Time) *History { return &History{metrics: m, now: now} }

// Run reads the counters until ctx ends.
func (h *History) Run(ctx context.Context) {
	tick := pulse.NewTicker(sampleEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			h.sample()
			worker.Report(ctx, nil)
		}
	}
}

// sample adds the changes of the counters after the previous call to the current minute.
func (h *History) sample() {
	total := h.metrics.totals()
	at := h.now().UTC().Truncate(time.Minute)
	h.mu.Lock()
	defer h.mu.Unlock()
	m := &h.minutes[at.Unix()/60%minutesKept]
	if !m.At.Equal(at) {
		*m = status.TrafficPoint{At: at}
	}
	diff := status.TrafficPoint{Requests: total.Requests - h.last.Requests, Failed: total.Failed - h.last.Failed, In: total.In - h.last.In, Out: total.Out - h.last.Out,
		Took: make([]uint64, len(total.Took))}
	for i := range total.Took {
		diff.Took[i] = total.Took[i]
		if i < len(h.last.Took) {
			diff.Took[i] -= h.last.Took[i]
		}
	}
	if diff.Requests > 0 || diff.In > 0 || diff.Out > 0 {
		m.Add(&diff)
	}
	h.last = total
	if total.At = time.Now(); total.At.Sub(h.window[1].At) >= rateWindow {
		h.window = [2]status.TrafficPoint{h.window[1], total}
	}
}

// Rates returns the requests and bytes per second of the last few seconds, or of half a second if it is called that often.
func (h *History) Rates() (requests, bytes float64) {
	h.sample()
	h.mu.Lock()
	defer h.mu.Unlock()
	from, to := &h.window[0], &h.window[1]
	seconds := to.At.Sub(from.At).Seconds()
	return float64(to.Requests-from.Requests) / seconds, float64(to.In+to.Out-from.In-from.Out) / seconds
}

// Points returns the traffic of the last span, in at most 100 steps of whole minutes.
func (h *History) Points(span time.Duration) status.Traffic {
	h.sample()
	minutes := min(max(int64(span/time.Minute), 1), minutesKept)
	step := (minutes + pointsMax - 1) / pointsMax
	now := h.now().Unix() / 60
	first := (now-minutes)/step*step + step // steps begin at the same times on all nodes
	out := status.Traffic{StepSeconds: step * 60}
	h.mu.Lock()
	defer h.mu.Unlock()
	for at := first; at <= now; at += step {
		p := status.TrafficPoint{At: time.Unix(at*60, 0).UTC()}
		for i := at; i < at+step && i <= now; i++ {
			if m := &h.minutes[i%minutesKept]; m.At.Unix() == i*60 {
				p.Add(m)
			}
		}
		out.Points = append(out.Points, p)
	}
	return out
}

// totals adds up the counters of all operations.
func (m *Metrics) totals() (t status.TrafficPoint) {
	t.Took = make([]uint64, len(status.TrafficBounds())+1)
	each(m.requests, func(v *dto.Metric) {
		n := uint64(v.Counter.GetValue())
		t.Requests += n
		for _, l := range v.Label {
			if l.GetName() == "status" && strings.HasPrefix(l.GetValue(), "5") {
				t.Failed += n
			}
		}
	})
	each(m.received, func(v *dto.Metric) { t.In += uint64(v.Counter.GetValue()) })
	each(m.sent, func(v *dto.Metric) { t.Out += uint64(v.Counter.GetValue()) })
	each(m.seconds, func(v *dto.Metric) {
		before := uint64(0)
		for i, b := range v.Histogram.Bucket { // whose counts are cumulative
			if i < len(t.Took)-1 {
				t.Took[i] += b.GetCumulativeCount() - before
				before = b.GetCumulativeCount()
			}
		}
		t.Took[len(t.Took)-1] += v.Histogram.GetSampleCount() - before
	})
	return t
}

func each(c prometheus.Collector, fn func(*dto.Metric)) {
	ch := make(chan prometheus.Metric, 64)
	go func() {
		c.Collect(ch)
		close(ch)
	}()
	for metric := range ch {
		v := &dto.Metric{}
		if metric.Write(v) == nil {
			fn(v)
		}
	}
}
