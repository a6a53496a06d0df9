package encrypt

import (
	"context"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Garbage describes the chunks of a range that wait for their removal from the drives.
type Garbage struct {
	Oldest storage.Seq // of its rows; 0: there is none
	Latest storage.Seq // of the range
	Doomed bool        // deleted uploads will add rows
}

// erasure follows the old shards of a finished scan until they have left the drives.
type erasure struct {
	*walk
	upTo    storage.Seq // the garbage up to here can contain them; 0: not known yet
	removed time.Time   // when all drives had recorded their removal; zero: not yet
}

// overwriteTime is what drives get to overwrite shards after their removal. They begin after five seconds.
const overwriteTime = 15 * time.Second

func (e *erasure) done() bool { return !e.removed.IsZero() && time.Since(e.removed) >= overwriteTime }

// followErasures updates Status.Erasing.
func (w *Worker) followErasures(ctx context.Context) error {
	read := map[topology.GroupID]Garbage{}
	for _, e := range w.erasing {
		if !e.removed.IsZero() {
			continue
		}
		garbage, ok := read[e.group]
		if !ok {
			var err error
			if garbage, err = w.cfg.Meta.Garbage(ctx, e.group); errs.Is(err, errs.NotLeader) || errs.Is(err, errs.WrongRange) {
				continue // the next plan leaves the range to its new leader
			} else if err != nil {
				return err
			}
			read[e.group] = garbage
		}
		if e.upTo == 0 && garbage.Doomed {
			continue
		}
		if e.upTo == 0 {
			e.upTo = garbage.Latest
		}
		if garbage.Oldest == 0 || garbage.Oldest > e.upTo {
			e.removed = time.Now()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, s := range w.status {
		s.Erasing = slices.ContainsFunc(w.erasing, func(e *erasure) bool { return e.bucket.ID == id && !e.done() })
	}
	return nil
}

// uploadsIn returns the unencrypted uploads that the last finished scans of a bucket have found.
func (w *Worker) uploadsIn(b Bucket) (n int64) {
	for _, e := range w.erasing {
		if e.bucket == b {
			n += e.uploads
		}
	}
	return n
}
