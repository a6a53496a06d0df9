package metrics

import (
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

// TestHistory: traffic is reported for the minute in which it was counted, for a day, and sums and quantiles are
// correct.
func TestHistory(t *testing.T) {
	now := time.Unix(1_800_000_000, 0).Truncate(time.Hour)
	m := New(nil)
	h := NewHistory(m, func() time.Time { return now })
	for i := range 100 {
		code := 200
		if i < 3 {
			code = 503
		}
		d := 2 * time.Millisecond
		if i >= 98 {
			d = 300 * time.Millisecond
		}
		m.Request("GetObject", code, 1, 10, d)
	}
	h.sample()
	now = now.Add(5 * time.Minute)
	m.Request("PutObject", 200, 7, 0, 90*time.Second)
	got := h.Points(time.Hour)
	if got.StepSeconds != 60 || len(got.Points) != 60 {
		t.Fatalf("%d points of %d s", len(got.Points), got.StepSeconds)
	}
	for i := range got.Points {
		got.Points[i].Finish()
	}
	first, last := got.Points[54], got.Points[59]
	if first.Requests != 100 || first.Failed != 3 || first.In != 100 || first.Out != 1000 || first.P50 < .001 || first.P50 > .0025 || first.P99 < .25 || first.P99 > .5 {
		t.Errorf("the first minute: %+v", first)
	}
	if last.Requests != 1 || last.In != 7 || last.P50 != 60 {
		t.Errorf("the last minute: %+v", last)
	}
	if day := h.Points(24 * time.Hour); len(day.Points) > pointsMax || day.Points[len(day.Points)-1].Requests != 101 {
		t.Errorf("of a day: %d points, the last %+v", len(day.Points), day.Points[len(day.Points)-1])
	}
	now = now.Add(24 * time.Hour)
	for _, p := range h.Points(24 * time.Hour).Points {
		if p.Requests != 0 {
			t.Errorf("a day later: %+v", p)
		}
	}
}

func TestRatesFollowTheClientsWithinASecond(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := New(nil)
		h := NewHistory(m, time.Now)
		h.Rates()
		m.Request("PutObject", 200, 1000, 0, time.Millisecond)
		for _, want := range []float64{1, 0} {
			time.Sleep(time.Second)
			if requests, bytes := h.Rates(); requests != want || bytes != 1000*want {
				t.Errorf("the rates are %v requests and %v bytes, want %v and %v", requests, bytes, want, 1000*want)
			}
		}
	})
}
