package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	scanRows  = 4000    // of a page
	scanTries = 6       // for a page, so that a long scan survives an election
	movesMax  = 1 << 20 // versions of a key that are hidden, and that are shown. A key with more is copied
)

// transient reports whether an error may end without a change of the request or the bucket.
func transient(err error) bool {
	switch errs.KindOf(err) {
	case errs.Busy, errs.Unavailable, errs.NotLeader, errs.Timeout, errs.OutcomeUnknown, errs.TooLate, errs.Closed, errs.DriveFailed:
		return true
	}
	return false
}

// readPage returns visible and hidden versions by key, the newest first.
func (s *selection) readPage(ctx context.Context, after *metapb.VersionPos, limit uint32) (page *metapb.HistoryPage, err error) {
	limit = min(limit, cmp.Or(s.cfg.PageRows, scanRows))
	q := &metapb.HistoryQuery{Bucket: s.BucketID, Prefix: []byte(cmp.Or(s.Key, s.Prefix)), Exact: s.Key != "", After: after, Limit: limit}
	page, err = readHistory(ctx, s.cfg.Meta, q)
	s.nowMS = s.cfg.Meta.NowMS() // after the read, because versions leave the history all the time
	return page, err
}

func readHistory(ctx context.Context, m *metaclient.Client, q *metapb.HistoryQuery) (page *metapb.HistoryPage, err error) {
	err = retry.Do(ctx, retry.Backoff{Min: 250 * time.Millisecond, Max: 4 * time.Second}, func(attempt int) (again bool, err error) {
		page, err = m.History(ctx, q)
		return transient(err) && attempt < scanTries, err
	})
	return page, err
}

// readKeys returns whole keys, beginning at from, and the key at which to continue, or "" at the end.
func (s *selection) readKeys(ctx context.Context, from string, limit uint32) (keys []*keyState, next string, err error) {
	var after *metapb.VersionPos
	if from != "" {
		after = rangestate.Before([]byte(from))
	}
	for len(keys) < 2 {
		page, err := s.readPage(ctx, after, limit)
		if err != nil {
			return nil, "", err
		}
		for _, r := range page.Rows {
			if len(keys) == 0 || keys[len(keys)-1].key != string(r.Key) {
				keys = append(keys, &keyState{key: string(r.Key), expiresMS: never})
			}
			keys[len(keys)-1].add(s, page.Bucket, r.Row)
		}
		if after = page.Next; after == nil {
			return keys, "", nil
		}
	}
	last := len(keys) - 1 // it may continue on the next page
	return keys[:last], keys[last].key, nil
}

// keyState summarizes the versions of a key, which may be too many to keep.
type keyState struct {
	key string
	// The newest visible version or delete marker at the selected time, at the start of the restore, and now.
	then, before, now *metapb.ObjectRow
	oldest            *metapb.ObjectRow
	lastShown         *metapb.ObjectRow // the end of show
	// The null version that is visible only now, and the one that was visible only at the selected time.
	laterNull, hiddenNull *metapb.ObjectRow

	hide, show  []uint64
	expiresMS   int64 // when the first of show leaves the history
	noncurrent  int   // versions at the selected time
	immovable   bool  // hide and show cannot be applied
	locked      bool  // one of hide is
	laterStay   bool  // hide is too long, or another site may have one of its versions
	laterAtPeer bool  // another site may still have a later version that was deleted here
	// One that was deleted after the selected time would be the newest there, even after show.
	objectOnTopAtPeer, markerOnTopAtPeer bool
	// then returns on top only here. This still holds after show, so that an interrupted restore keeps its copy.
	returnsBelowAtPeer bool

	reissues    bool // one of show gets a new ID
	showsOlder  bool // show has a noncurrent version
	olderDue    bool // which a lifecycle rule will soon remove again
	showsPublic bool // show has a version with a public ACL
	changed     bool // since the start of the restore
	nowLost     bool // now cannot be read
	late        bool // then was replaced or deleted before the selected time, and this site learned that after it
	displaced   bool // then has not been the newest version all the time since
	oneWay      bool // see selection.cameOneWay
	forgotten   bool // it is not known which versions were visible

	unreadable noteSet     // why then cannot be read
	withheld   *metapb.ACL // the public ACL that then is to get back

	deletion deletion // only for List

	newest    uint64 // the number of now or, after showRows, of the version that is the newest then
	method    method
	afterShow method // follows showRows
	notes     noteSet
	cause     error // of noteError
}

// add takes the next older version.
func (k *keyState) add(s *selection, b *metapb.BucketRow, row *metapb.ObjectRow) {
	k.deletion.add(row)
	was, is := rangestate.VisibleAt(row, s.atMS), !rangestate.Hidden(row)
	if was && k.then != nil && !row.DeleteMarker {
		k.showsOlder = k.showsOlder || !is
		k.olderDue = k.olderDue || !is && s.expiresSoon(k, row, row.ModifiedMs)
		k.noncurrent++
	}
	late := !s.LocalView && row.ModifiedMs <= s.atMS && s.atMS < rangestate.CreatedMS(row)
	if k.laterStay = k.laterStay || late && is; k.then == nil {
		k.late = k.late || late
		k.displaced = k.displaced || is != was || removedSince(row, s.atMS)
	}
	if was && k.then == nil {
		k.then = row
		k.returnsBelowAtPeer = k.laterAtPeer && k.now == nil && removedSince(row, s.atMS)
	}
	if is && k.now == nil {
		k.now, k.newest = row, row.Seq
	}
	if k.before == nil && rangestate.VisibleAt(row, s.startedMS) {
		k.before = row
	}
	k.oldest, k.oneWay = row, k.oneWay || s.cameOneWay(row)
	updated := storage.Seq(row.GetSync().GetTagsAt())
	// An earlier attempt may have made a version of the selected time private. If a client has, its ACL is kept.
	if !was || isPublic(row) {
		updated = max(updated, storage.Seq(row.GetSync().GetAclAt()))
	}
	if acl := rangestate.WithheldACL(row, s.atMS); acl != nil && s.KeepPublic && row == k.then {
		row.Attributes = cmp.Or(row.Attributes, &metapb.Attributes{})
		k.withheld, row.Attributes.Acl = acl, acl
	}
	k.changed = k.changed || rangestate.ChangedSince(row, s.startedMS) || updated != 0 && storage.NumberMS(updated) > s.startedMS
	k.forgotten = k.forgotten || s.atMS < row.GetHistory().GetForgottenMs() && s.atMS >= rangestate.CreatedMS(row)
	// The row remembers its replication, because the rule may have been removed since.
	replicated := b.GetReplication() != nil || row.GetHistory().GetCopyOnly() && b.GetVersioning() != metapb.Versioning_VERSIONING_NEVER
	if k.then == nil && !is && replicated {
		onTop := k.now == nil && row.History.HiddenMs > s.atMS
		k.laterAtPeer = true
		k.objectOnTopAtPeer = k.objectOnTopAtPeer || onTop && !row.DeleteMarker
		k.markerOnTopAtPeer = k.markerOnTopAtPeer || onTop && row.DeleteMarker
	}
	if was == is {
		return
	}
	k.immovable = k.immovable || len(k.show) >= movesMax
	if movable := rangestate.Movable(b, row); is {
		k.dropDuplicateMarker(row)
		k.laterStay = k.laterStay || !movable || len(k.hide) >= movesMax
		if row.NullVersion {
			k.laterNull = row
		}
		k.locked = k.locked || s.isLocked(row)
	} else {
		if k.reissues = k.reissues || !movable; row.NullVersion && movable {
			k.hiddenNull = row
		}
		k.showsPublic = k.showsPublic || isPublic(row)
		k.expiresMS = min(k.expiresMS, rangestate.HistoryEndMS(b, row.History, s.cfg.Day.Milliseconds()))
	}
	switch {
	case k.immovable || is && k.laterStay:
	case is:
		k.hide = append(k.hide, row.Seq)
	default:
		k.show, k.lastShown = append(k.show, row.Seq), row
	}
}

// dropDuplicateMarker removes a delete marker from show if another site has already sent it back as row. The hidden
// one then has one of the next numbers.
func (k *keyState) dropDuplicateMarker(row *metapb.ObjectRow) {
	old := k.lastShown
	if !row.DeleteMarker || !old.GetDeleteMarker() || !row.GetSync().GetReplica() || old.Nonce != row.Nonce || old.ModifiedMs != row.ModifiedMs {
		return
	}
	if k.show, k.lastShown = k.show[:len(k.show)-1], nil; k.then == old {
		k.then = row
	}
}

// removedSince reports whether a version was removed after ms, even if it has returned.
func removedSince(row *metapb.ObjectRow, ms int64) bool {
	h := row.GetHistory()
	return h.GetHiddenMs() > ms || slices.ContainsFunc(h.GetGaps(), func(g *metapb.HistoryGap) bool { return g.FromMs > ms })
}

func (s *selection) isLocked(row *metapb.ObjectRow) bool {
	return row.GetAttributes().GetLegalHold() || row.GetAttributes().GetLockUntilMs() > s.nowMS
}

// isObject reports whether a row exists and is not a delete marker.
func isObject(row *metapb.ObjectRow) bool { return row != nil && !row.DeleteMarker }
