//go:build integration

package integration

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/wait"
)

// runAhead puts the clock of a site twelve hours ahead for a minute. Its ranges keep that time.
func (p *place) runAhead() {
	p.ahead.Store(int64(12 * time.Hour))
	time.Sleep(30 * time.Second)
	p.put("own", nil)
	time.Sleep(30 * time.Second)
	p.ahead.Store(0)
	time.Sleep(3 * time.Minute)
}

func TestReplicationResumesWithTheDestinationsClock(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.east.drain()
		w.west.runAhead()
		w.east.put("k", nil)
		w.east.within(time.Minute, "drained", func(s status.Replication) bool { return s.Drained() && s.Error == "" })
	})
}

func TestReplicationResumesWithTheSourcesClock(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.west.replicate(everything(w.east))
		w.east.drain()
		w.east.runAhead()
		w.east.put("k", []byte("dated in the future"))
		w.east.within(10*time.Minute, "drained", func(s status.Replication) bool { return s.Drained() && s.Error == "" })
		later := w.west.put("k", []byte("later"))
		w.west.drain()
		w.equal()
		row, err := w.east.core().Objects.HeadObject(t.Context(), harness.Account, &objects.GetInput{Bucket: bucket, Key: "k"})
		if err != nil || row.VersionID != later {
			t.Errorf("got %+v and %v, want the later write %s to be current", row, err, later)
		}
	})
}

// 'cairn recover' of a single range begins no era, although the range may have lost versions.
func TestRecoveredRangeIsComparedAgain(t *testing.T) {
	small(t, func(t *testing.T, w *sitesWorld) {
		w.east.replicate(everything(w.west))
		w.east.put("k", nil)
		w.east.drain()
		time.Sleep(time.Minute)
		var compared atomic.Bool
		w.west.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
			compared.CompareAndSwap(false, r.URL.Query().Get("replica") == sitepb.CallCompare)
			return false
		})
		meta := w.west.core().Meta
		g, _ := meta.Group(topology.FirstRange)
		row := sysstate.GroupToRow(&g)
		op := &metapb.SetReplicasOp{Group: row.Id, IfMembers: row.Members, Replicas: row.Replicas, Out: []string{"a lost replica"}}
		_, err := meta.Sys(t.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: op}})
		w.west.must(err)
		if !wait.Met(20*time.Second, compared.Load) {
			t.Error("the source has not compared the bucket again")
		}
	})
}
