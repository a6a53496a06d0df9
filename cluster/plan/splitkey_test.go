package plan

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

func TestDivideBalancesLaterRequests(t *testing.T) {
	const n = 500 // samples in a period
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		name        string
		key         func(i int) string // of the i-th request
		share, want float64            // want 0: no split
	}{
		{"uniform", func(int) string { return fmt.Sprint(rnd.Uint64()) }, 0.5, 0.5},
		{"a third", func(int) string { return fmt.Sprint(rnd.Uint64()) }, 0.33, 0.33},
		{"one hot prefix", func(i int) string { return fmt.Sprint([]string{"a", "hot/", "z"}[min(1, i%20)+i%20/19], rnd.Uint64()) }, 0.5, 0.5},
		{"one key", func(int) string { return "k" }, 0.5, 0},
		{"one key among few others", func(i int) string { return fmt.Sprint([]string{"k", "z"}[i%20/19], i%20/19*i) }, 0.5, 0},
		{"two keys", func(i int) string { return fmt.Sprint(i % 2) }, 0.5, 0.5},
		{"increasing", func(i int) string { return fmt.Sprintf("log/%06d", i+rnd.IntN(20)) }, 0.5, 0},
		{"decreasing", func(i int) string { return fmt.Sprintf("log/%06d", 9999-i) }, 0.5, 0},
		{"four increasing streams", func(i int) string { return fmt.Sprintf("%d/%06d", i%4, i) }, 0.5, 0.5},
		{"less than one stream", func(i int) string { return fmt.Sprintf("%d/%06d", i%4, i) }, 0.1, 0.25},
		{"a tail and old keys", func(i int) string {
			return fmt.Sprintf("%06d", []int{rnd.IntN(1000), 1000 + i, 1000 + i, 1000 + i}[i%4])
		}, 0.5, 0.25},
	} {
		var all []Sample
		for i := range 20 * n {
			all = append(all, Sample{topology.Pos{Bucket: 1, Key: storage.Key(c.key(i))}, 1})
		}
		at, ok := SplitKey(all[:n], all[n:2*n], c.share)
		kept, future := 0.0, all[2*n:]
		for _, s := range future {
			if ok && s.At.Compare(at) < 0 {
				kept += 1 / float64(len(future))
			}
		}
		if ok != (c.want != 0) || math.Abs(kept-c.want) > 0.06 {
			t.Errorf("%s: split %v at %q keeps %.2f of later requests, want %.2f", c.name, ok, at.Key, kept, c.want)
		}
	}
	if _, ok := SplitKey(nil, nil, 0.5); ok {
		t.Error("a range without requests is divided")
	}
}
