package history

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const (
	commandKeys    = 500
	parallelCopies = 16
	// A batch ends after this much copying, so that the progress is saved and shown.
	batchCopies, batchBytes = 500, 1 << 30
	// undoDays is how long a bucket without history keeps the null versions that a restore replaces.
	undoDays = 30
)

// batch is the keys that a restore changes before it saves its progress. A finished key has the method noChange.
type batch struct {
	*selection
	by   *metapb.Requester
	keys []*keyState
	next string // "": this is the last batch
}

// resume returns the selection of a job. InvalidState: it cannot continue.
func (r *Restorer) resume(ctx context.Context, j *job) (*selection, error) {
	if j.Era != r.cfg.Meta.Era() {
		return nil, errs.New(errs.InvalidState, restoreOp, "", "the store's metadata was restored or recovered since the restore began")
	}
	s, err := r.selectKeys(ctx, j.Request)
	if err != nil {
		return nil, err
	}
	s.startedMS, s.losses = j.StartedMS, j.losses
	return s, s.prepare(ctx)
}

// readBatch returns the next keys of a job, with their methods. lastTry is as in apply.
func (r *Restorer) readBatch(ctx context.Context, j *job, lastTry bool) (*batch, error) {
	s, err := r.resume(ctx, j)
	if err != nil {
		return nil, err
	}
	s.patient = !lastTry
	b := &batch{selection: s, by: &metapb.Requester{Principal: j.Principal}}
	if b.keys, b.next, err = s.readKeys(ctx, string(j.Next), scanRows); err != nil {
		return nil, err
	}
	// A purge may have begun during the read.
	after, err := r.selectKeys(ctx, j.Request)
	if err != nil {
		return nil, err
	}
	s.bucket = after.bucket
	b.limitCopies()
	if err := s.decideAll(ctx, b.keys); err != nil {
		return nil, err
	}
	copies := copyBytes{}
	copies.add(b.keys)
	if err := s.checkSpace(ctx, copies); err != nil {
		return nil, err
	}
	return b, nil
}

// limitCopies ends the batch early. It comes before the checks of shards, which the next batch would repeat.
func (b *batch) limitCopies() {
	var copies, size uint64
	for i, k := range b.keys {
		if copies >= batchCopies || size >= batchBytes {
			b.keys, b.next = b.keys[:i], k.key
			break
		}
		if b.chooseMethod(k) == copyVersion {
			copies, size = copies+1, size+k.then.Size
		}
	}
}

// apply changes the keys. copying is ctx, but also ends when the restore is canceled. With lastTry, a copy that fails
// is given up even if the cause may pass: one unreadable object must not stop the rest.
func (b *batch) apply(ctx, copying context.Context, lastTry bool) error {
	for _, m := range []method{moveRows, showRows} {
		if err := b.each(m, commandKeys, func(keys []*keyState) error { return b.move(ctx, keys) }); err != nil {
			return err
		}
	}
	if err := b.each(addMarker, commandKeys, func(keys []*keyState) error { return b.mark(ctx, keys) }); err != nil {
		return err
	}
	return b.each(copyVersion, 1, func(keys []*keyState) error {
		if err := copying.Err(); err != nil {
			return err
		}
		k := keys[0]
		err := b.copyToTop(copying, k)
		if err != nil && copying.Err() != nil || transient(err) && !lastTry {
			return err
		}
		k.finish(err)
		return nil
	})
}

// copyToTop writes the version of the selected time again.
func (b *batch) copyToTop(ctx context.Context, k *keyState) error {
	row, conditions := k.then, b.conditions(k)
	if rangestate.Hidden(row) { // it may have returned under a new number
		one := *b.selection
		one.Key = k.key
		keys, _, err := one.readKeys(ctx, "", scanRows)
		if err != nil {
			return err
		}
		if len(keys) == 0 || !bytes.Equal(keys[0].then.GetWriteId(), row.WriteId) {
			return errs.New(errs.NotFound, restoreOp, k.key, "")
		}
		if keys[0].changed {
			return errs.New(errs.Conflict, restoreOp, k.key, "")
		}
		row = keys[0].then
		conditions.IfUnchanged = append(conditions.IfUnchanged, rangestate.VersionStateOf(row))
	}
	return b.reverter.Copy(ctx, &objects.RevertInput{
		Key: storage.Key(k.key), Seq: storage.Seq(row.Seq), Conditions: conditions, KeepPublic: b.KeepPublic, By: b.by,
		RestoreID: uint64(b.startedMS), ACL: k.withheld,
	})
}

// each calls fn concurrently with groups of the keys that need a method.
func (b *batch) each(m method, size int, fn func([]*keyState) error) error {
	var group errgroup.Group
	group.SetLimit(parallelCopies)
	for keys := range slices.Chunk(b.keysWith(m), size) {
		group.Go(func() error { return fn(keys) })
	}
	return group.Wait()
}

func (b *batch) keysWith(m method) []*keyState {
	return slices.DeleteFunc(slices.Clone(b.keys), func(k *keyState) bool { return k.method != m })
}

func (b *batch) keepDays() uint32 {
	return cmp.Or(b.bucket.History.GetDays(), undoDays)
}

func (b *batch) conditions(k *keyState) *metapb.Conditions {
	return &metapb.Conditions{IfNewest: new(k.newest), IfUnchanged: k.visibleStates(), KeepDays: b.keepDays()}
}

// visibleStates returns the versions on which the key's method depends, and which a client can change before the
// commit. showRows changes neither of them.
func (k *keyState) visibleStates() (states []*metapb.VersionState) {
	for _, row := range []*metapb.ObjectRow{k.now, k.then} {
		if row != nil && !rangestate.Hidden(row) {
			states = append(states, rangestate.VersionStateOf(row))
		}
	}
	return states
}

func (b *batch) move(ctx context.Context, keys []*keyState) error {
	op := &metapb.RestoreKeysOp{Bucket: b.BucketID, KeepDays: b.keepDays(), KeepPublic: b.KeepPublic, AfterMs: b.startedMS}
	for _, k := range keys {
		op.Entries = append(op.Entries, &metapb.RestoreEntry{
			Key: []byte(k.key), IfNewest: k.newest, IfUnchanged: k.visibleStates(), Hide: k.hide, Show: k.show,
		})
	}
	results, err := b.cfg.Meta.RestoreKeys(ctx, b.by, op)
	if err != nil {
		return err
	}
	return b.record(keys, results)
}

func (b *batch) mark(ctx context.Context, keys []*keyState) error {
	op := &metapb.DeleteObjectsOp{Bucket: b.BucketID, Owner: b.bucket.Owner}
	for _, k := range keys {
		op.Entries = append(op.Entries, &metapb.DeleteEntry{Key: []byte(k.key), Conditions: b.conditions(k), MarkerNonce: b.cfg.Meta.Random64()})
	}
	results, err := b.cfg.Meta.Delete(ctx, b.by, op)
	if err != nil {
		return err
	}
	return b.record(keys, results)
}

// record takes the results of a command. It returns an error if a key must be tried again.
func (b *batch) record(keys []*keyState, results []*metapb.RangeResult) (again error) {
	for i, k := range keys {
		if results[i].Ok {
			k.newest = results[i].VersionSeq
			k.finish(nil)
			continue
		}
		switch err := errs.New(errs.Kind(results[i].Kind), restoreOp, k.key, results[i].Detail); {
		case transient(err):
			again = err
		case (k.method == moveRows || k.method == showRows) && (err.Kind == errs.ObjectLocked || err.Kind == errs.InvalidState):
			k.immovable = k.method == showRows || err.Kind == errs.InvalidState
			k.locked = k.locked || err.Kind == errs.ObjectLocked
			b.decide(k)
		default:
			k.finish(err)
		}
	}
	return again
}

// finish records the result of a key's method.
func (k *keyState) finish(err error) {
	switch kind := errs.KindOf(err); {
	case err == nil:
		k.method, k.afterShow = k.afterShow, noChange
	case kind == errs.Conflict || kind == errs.PreconditionFailed:
		k.leave(noteSkipped)
	case kind == errs.NotFound:
		k.leave(noteGone)
	default:
		k.leave(noteError)
		k.cause = err
	}
}
