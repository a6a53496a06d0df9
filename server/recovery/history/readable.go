package history

import (
	"cmp"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const parallelChecks = 32

// checkReadable finds out whether the versions that would become current can be read, and those that would stay in
// place of an equal one.
func (s *selection) checkReadable(ctx context.Context, keys []*keyState) error {
	s.refreshLosses(ctx)
	began := time.Now()
	defer func() { s.checking += time.Since(began) }()
	var selected []*keyState
	for _, k := range keys {
		if !mayBeUnreadable(k.then) || k.then == k.now && !k.differsAtPeer() && !s.wantsCopy(k) {
			continue
		}
		selected = append(selected, k)
		if _, known := s.kmsKeys[kmsKeyOf(k.then)]; !known && kmsKeyOf(k.then) != "" {
			s.kmsKeys[kmsKeyOf(k.then)] = s.cfg.CheckKeyService(ctx, kmsKeyOf(k.then))
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	for first := range min(parallelChecks, len(selected)) {
		group.Go(func() (err error) {
			for i := first; i < len(selected) && err == nil; i += parallelChecks {
				err = s.checkKey(ctx, selected[i])
			}
			return err
		})
	}
	return group.Wait()
}

func (s *selection) checkKey(ctx context.Context, k *keyState) (err error) {
	if k.unreadable, err = s.whyUnreadable(ctx, k.key, k.then); err != nil || k.then == k.now || !sameObject(k.then, k.now, s.KeepPublic) {
		return err
	}
	why, err := s.whyUnreadable(ctx, k.key, k.now)
	k.nowLost = why != 0
	return err
}

// whyUnreadable returns 0 if a version can be read.
func (s *selection) whyUnreadable(ctx context.Context, key string, row *metapb.ObjectRow) (noteSet, error) {
	if lost, err := s.isLost(ctx, key, row); lost || err != nil { // the scrub has read more than the check below does
		return noteLost, err
	}
	err := s.kmsKeys[kmsKeyOf(row)]
	if err == nil {
		err = s.reverter.CheckReadable(ctx, storage.Key(key), storage.Seq(row.Seq), s.cfg.CheckChunk)
	}
	switch _, ofKey := errors.AsType[*kms.Refusal](err); {
	case err == nil:
		return 0, nil
	case ctx.Err() != nil || s.patient && transient(err):
		return 0, cmp.Or(ctx.Err(), err)
	case ofKey:
		return noteKMSKey, nil
	case errs.Is(err, errs.NotFound):
		return noteGone, nil
	}
	return noteLost, nil
}

// mayBeUnreadable reports whether a version, which may be nil, needs more than its row and the store's own key.
func mayBeUnreadable(row *metapb.ObjectRow) bool {
	return isObject(row) && (row.Size > storage.InlineBytesMax || row.GetData().GetParts() > 0 || kmsKeyOf(row) != "")
}

// kmsKeyOf returns an ARN, or "" if the version does not have SSE-KMS.
func kmsKeyOf(row *metapb.ObjectRow) string { return row.GetAttributes().GetEncryption().GetMaster() }
