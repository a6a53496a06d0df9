package importer

import (
	"context"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// rehearsalPrefix begins the rows that outlast their import. Like the consent, they are written in every format.
const rehearsalPrefix = rowPrefix + "rehearsals/"

// rehearsalRow records that the last import of a bucket has ended without a write-back. Any such import may have been a
// rehearsal, even if it was switched and finished.
type rehearsalRow struct {
	StartedMS int64 `json:"started_ms"` // as in job
}

// recordRehearsal writes or removes the rehearsalRow of a bucket whose import ends.
func (w *jobRunner) recordRehearsal(ctx context.Context, bucket string) error {
	deferred, err := w.DefersWriteBack(ctx)
	if err != nil {
		return err
	}
	if !deferred {
		return w.putRow(ctx, w.job.Generation, rehearsalPrefix+bucket, nil)
	}
	return w.putRow(ctx, w.job.Generation, rehearsalPrefix+bucket, &rehearsalRow{StartedMS: w.job.StartedMS})
}

// checkNoRehearsalData rejects a bucket that has changes of clients from during or after a rehearsal. They would hide the
// originals from the next import, whose comparison accepts the work of clients. A permanent delete that has left no row
// hides nothing, because that import copies the version again.
func (s *Service) checkNoRehearsalData(ctx context.Context, name string) error {
	b, err := s.cfg.Objects.ImportedBucket(ctx, name)
	if err != nil && !errs.Is(err, errs.NoSuchBucket) {
		return err
	}
	importedBefore := b.ForeignIDs && b.Import == nil // a new bucket with the same name was not
	if !importedBefore {
		return nil
	}
	rehearsal, err := getRow[rehearsalRow](ctx, s, rehearsalPrefix+name)
	if err != nil || rehearsal == nil {
		return err
	}
	return s.eachRow(ctx, &b, func(r *metapb.KeyedRow) error {
		if !clientChangedSince(r.Row, rehearsal.StartedMS) {
			return nil
		}
		return invalid("the bucket %q has changes from during or after an import that wrote nothing back, such as of the key %q. "+
			"They would hide the originals. If they are test data, delete that bucket in cairn, or use a new store. "+
			"Otherwise, select the other buckets with --bucket", name, r.Key)
	})
}

// clientChangedSince reports whether a client has written or deleted a version, or changed its tags or locks, since a range
// time.
func clientChangedSince(row *metapb.ObjectRow, sinceMS int64) bool {
	// A tombstone keeps its version's number, so a new copy could take another place in the history. It does not say who
	// has removed the version, so the few removals by the import itself count, too.
	if row.RemovedMs != 0 {
		return row.RemovedMs >= sinceMS
	}
	tags, hold, retention := rangestate.ClientChanges(row)
	changes := []uint64{tags, hold, retention}
	if row.Origin == nil {
		changes = append(changes, row.Seq)
	}
	last := slices.Max(changes)
	return last != 0 && storage.NumberMS(storage.Seq(last)) >= sinceMS
}
