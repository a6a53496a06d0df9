package replicate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Undelete sends the versions again that a destination has deleted, and returns how many have arrived. It uses no
// queue, so that the request ends with its command, and cannot undo later deletes.
func (s *Service) Undelete(ctx context.Context, bucket, destination string) (sent uint64, err error) {
	v, err := s.verifier(ctx, bucket, destination)
	if err != nil {
		return 0, err
	}
	v.strict = true // it also brings back what the destination has expired
	var failed error
	err = v.scan(ctx, func(diffs []Difference) {
		diffs = slices.DeleteFunc(diffs, func(d Difference) bool { return d.Kind != status.DiffersDeleted })
		for some := range slices.Chunk(diffs, batchChangesMax) {
			n, err := v.undelete(ctx, some)
			sent, failed = sent+n, cmp.Or(failed, err)
		}
	})
	if err = cmp.Or(failed, err); err != nil {
		return sent, errs.Newf(errs.InvalidState, "replication", bucket, "not all deleted versions have returned to %s (%d have): %s", destination, sent, errorText(err))
	}
	return sent, nil
}

var errStaysDeleted = errors.New("the site keeps it deleted. Copy the version to a new one")

func (v *verifier) undelete(ctx context.Context, diffs []Difference) (sent uint64, err error) {
	to, err := v.svc.open(ctx, v.bucket, v.src.Destination)
	if err != nil {
		return 0, err
	}
	changes := make([]*Change, len(diffs))
	for i, d := range diffs { // as updates, so that the data of only one is in memory
		changes[i] = &Change{QueueEntry: &metapb.QueueEntry{Key: d.Key, VersionSeq: d.Seq, Update: true}, undelete: true}
	}
	if _, err := to.Send(ctx, v.src, changes); err != nil {
		return 0, err
	}
	after, err := v.compareAgain(ctx, diffs)
	for i, d := range after {
		if d.Kind == status.DiffersDeleted {
			err = cmp.Or(err, fmt.Errorf("key %q: %w", d.Key, cmp.Or(changes[i].Err, errStaysDeleted)))
		} else if changes[i].Err == nil {
			sent++
		}
	}
	return sent, err
}
