//go:build linux

package main

import (
	"strings"
	"testing"
	"time"
)

func TestDiskQueuesRequests(t *testing.T) {
	var d disk
	now := time.Unix(1, 0)
	for i, step := range []struct {
		offset int64
		work   counters
		ms     int64
	}{
		{0, counters{Written: 2e6}, 10},
		{0, counters{Flushes: 1}, 14},
		{2e6, counters{Written: 1e6}, 19}, // the flush has not moved the head
		{0, counters{Read: 1e6}, 32},
	} {
		if got := d.schedule(now, step.offset, step.work).Sub(now); got.Milliseconds() != step.ms {
			t.Errorf("request %d ends after %v, want %d ms", i, got, step.ms)
		}
	}
	if want := (counters{Seeks: 1, Flushes: 1, Read: 1e6, Written: 3e6, Busy: 32 * time.Millisecond}); d.total != want {
		t.Errorf("got %+v, want %+v", d.total, want)
	}
}

func TestVerifyAcceptsOnlyTheExactBody(t *testing.T) {
	for _, body := range []string{"abcde", "", "abcd", "abcdef", "abxde"} {
		if err := verify(strings.NewReader(body), []byte("abcde"), make([]byte, 2)); (err == nil) != (body == "abcde") {
			t.Errorf("%q: got %v, want only abcde to pass", body, err)
		}
	}
}

func TestReportShowsMedians(t *testing.T) {
	var r report
	for i, n := range []int{90, 4, 10, 8, 20, 9} {
		r.samples = append(r.samples, sample{row: "PUT", unit: operations, product: []string{"a", "b"}[i%2], scheme: "4+2", operations: n, took: time.Second})
	}
	var out strings.Builder
	if r.print(&out, false); !strings.Contains(out.String(), "| PUT | 4+2 | 20.0 op/s | 8.0 op/s | 2.50 |") {
		t.Errorf("want the medians 20.0 and 8.0 with the ratio 2.50, got:\n%s", out.String())
	}
}
