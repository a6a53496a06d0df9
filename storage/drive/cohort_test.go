package drive

import (
	"sync"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func TestBackgroundAppendsBesideClientsShareTheSyncsOfAnSSD(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const appends, syncTime = 20, 10 * time.Millisecond
		fs := newMem(t)
		d := told(t, small(fs))
		testkit.Must(t, put(d, shardID(1, 1, 0), 100))
		probeSmall(t, d)
		defer fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "extents", Delay: syncTime})()
		began := time.Now()
		var wg sync.WaitGroup
		for i := range uint64(appends) {
			wg.Go(func() {
				id := shardID(1, 2+i, 0)
				if err := d.Behind().Append(t.Context(), header(id), payload(id, 100), nil); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if syncs := int(time.Since(began) / syncTime); syncs < 1 || syncs > appends/4 {
			t.Errorf("%d appends took the time of %d syncs, want them to share a few", appends, syncs)
		}
	})
}
