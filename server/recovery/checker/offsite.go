package checker

import (
	"context"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// dataOf returns the data of a version or part, and nil for other rows.
func dataOf(it *rangestate.Item) *metapb.Data {
	if it.Part != nil {
		return it.Part.Data
	}
	return it.Object.GetData()
}

// checkOffsite adds the checks of the repositories to a report. v has read all rows. It calls working every second.
func (v *verifier) checkOffsite(ctx context.Context, report *status.Report, working func()) error {
	check := v.offsite
	v.offsite = nil // a row that is read from now on may name a pack that is newer than the listings
	limited, cancel := v.limit(ctx)
	defer cancel()
	if err := check.Load(limited); err != nil {
		report.NotChecked = append(report.NotChecked, offsiteNotChecked(err))
		return ctx.Err()
	}
	if !check.IsNeeded() {
		return nil
	}
	var ticker sync.WaitGroup
	ticking, stop := context.WithCancel(ctx)
	defer ticker.Wait()
	defer stop()
	ticker.Go(func() {
		for retry.Sleep(ticking, time.Second) {
			working()
		}
	})
	check.Run(ctx, report)
	if check.HasFaults() {
		if err := v.nameOffsiteFaults(ctx, check, report); err != nil {
			report.NotChecked = append(report.NotChecked, offsiteNotChecked(err))
		}
	}
	report.Finished = v.c.Now()
	return ctx.Err()
}

func offsiteNotChecked(err error) status.NotChecked {
	return status.NotChecked{
		What: "whether objects lack off-site data", Why: "Verify again when all metadata can be read: " + errs.Message(err) + ".",
	}
}

// nameOffsiteFaults reads the rows again, and reports each version or upload with a fault once.
func (v *verifier) nameOffsiteFaults(ctx context.Context, check *offsite.Verification, report *status.Report) error {
	names := v.bucketNames(ctx)
	var last *rangestate.Item
	name := func(it *rangestate.Item) error {
		fault := check.Fault(dataOf(it))
		sameUpload := last != nil && it.Part != nil && last.Part != nil && it.Bucket == last.Bucket && it.Key == last.Key && it.Seq == last.Seq
		if fault == "" || sameUpload {
			return ctx.Err()
		}
		last = it
		p := status.Problem{Kind: offsite.KindData, Bucket: names(it.Bucket), Key: string(it.Key), Detail: fault}
		if it.Object != nil {
			p.Version = verify.VersionName(it.Object)
		}
		if it.Object != nil && rangestate.Hidden(it.Object) {
			p.Detail = "a version in the history, not the visible object: " + fault
		}
		report.Add(p)
		return nil
	}
	for at := (topology.Pos{}); ; {
		r, err := v.Walk(ctx, at, name)
		if err != nil {
			return err
		}
		if at = r.Bounds.End; at == (topology.Pos{}) {
			return nil
		}
	}
}
