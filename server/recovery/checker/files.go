package checker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// checkFiles implements verify.Config.CheckFiles. The findings come from the nodes' reports.
func (c *Checker) checkFiles(ctx context.Context) (result verify.FileCheck) {
	began := time.Now()
	_, result.Unread = c.scrubNodes(ctx)
	result.Checked = map[topology.NodeID]*verify.NodeFiles{}
	reports := c.NodeReports(ctx, c.Controller.Topology())
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		result.Damaged = append(result.Damaged, reports[id].DamagedMetadata...)
		if files := reports[id].Checked; files != nil && files.Age <= time.Since(began) {
			result.Checked[id], result.Damaged = files, append(result.Damaged, files.DamagedIndexes...)
		}
		if why := reports[id].Keys; why != "" && id != c.Self { // later steps use the keys of this node
			result.Damaged = append(result.Damaged, status.Problem{Detail: fmt.Sprintf("node %s cannot read encrypted data (%s)", id, why)})
		}
		if why := reports[id].Lost; why != "" {
			result.Unread[id] = errors.New(why)
		}
	}
	return result
}

// ScrubNow reads this node's key files, metadata files and indexes without a pause. It returns the intact replicas, see
// multiraft.Host.ScrubAll. CheckedFiles then says what it has read, and its findings survive a restart.
func (n *Node) ScrubNow(ctx context.Context) (intact []topology.ReplicaID, err error) {
	check := &filesCheck{began: time.Now()}
	n.Controller.WakeDrives(ctx, storage.WakeOperator)
	drives := n.Controller.Drives()
	dataDir, keyFiles := n.KeyFiles.CheckFiles()
	indexErrs := make([]error, len(drives))
	var wg sync.WaitGroup
	for i, d := range drives {
		wg.Go(func() { indexErrs[i] = d.CheckIndex(ctx) })
	}
	read, intact, err := n.Groups.ScrubAll(ctx)
	if wg.Wait(); err != nil {
		return nil, err
	}
	check.DataDir = dataDir
	for i, d := range drives {
		damaged := errs.Is(indexErrs[i], errs.Corrupt)
		if damaged {
			check.DamagedIndexes = append(check.DamagedIndexes, status.Problem{
				Drive:  d.Dir(),
				Detail: fmt.Sprintf("on node %s, the index is damaged, and cairn rebuilds it from the data. Verify again afterwards", n.Self),
			})
		}
		check.Drives = append(check.Drives, verify.DriveFiles{
			Drive: d.ID().String(), Index: indexErrs[i] == nil || damaged, Metadata: slices.Contains(read, d.ID()),
			Keys: slices.Contains(keyFiles, d.ID()),
		})
	}
	if err := n.recordDamage(nil); err != nil { // MetadataScrub tries again
		n.Logger.Warn("cannot record damaged metadata", "err", err)
	}
	for {
		last := n.Recorded.checked.Load()
		if (last != nil && last.began.After(check.began)) || n.Recorded.checked.CompareAndSwap(last, check) {
			return intact, ctx.Err()
		}
	}
}

// filesCheck is the result of a ScrubNow. It does not change once it is stored.
type filesCheck struct {
	verify.NodeFiles
	began time.Time
}

// CheckedFiles returns what the latest ScrubNow has read, or nil if there was none.
func (n *Node) CheckedFiles() *verify.NodeFiles {
	last := n.Recorded.checked.Load()
	if last == nil {
		return nil
	}
	files := last.NodeFiles
	files.Age = time.Since(last.began)
	return &files
}
