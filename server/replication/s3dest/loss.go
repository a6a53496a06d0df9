package s3dest

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/replication/site"
	"cairn/server/status"
)

var errLoss = errors.New("the destination would permanently lose an object that did not come from this store: move it to another key there, " +
	"enable versioning there and allow s3:GetBucketVersioning, or run 'cairn replication resync BUCKET --allow-loss'")

var errLastCopy = errors.New("this version would replace the last copy of a newer one that was deleted here: " +
	"enable versioning at the destination, or run 'cairn replication deletes BUCKET on'")

// checkLoss returns an error unless the destination's object may be replaced or deleted. The check is here because
// there are many ways to make a rule, and because the endpoint may lead to another store at any time.
func (t *transfer) checkLoss(ctx context.Context, k *keyState) error {
	r := k.remote
	if r == nil {
		return nil
	}
	if err := t.checkHeldDelete(ctx, k); err != nil {
		return err
	}
	switch {
	case k.isFolder() && r.size == 0, k.hasVersionID():
		return nil
	case t.holdsWritten(k), k.want != nil && r.hasData(k.want):
		return nil
	}
	if t.isUndone(k) && !k.rule.GetVersionDeletes() { // the write would carry out a delete that the rule does not send
		if survives, err := t.survives(ctx, k); survives || err != nil {
			return err
		}
		return errLastCopy
	}
	if copied, err := t.isCopy(ctx, k); copied || err != nil {
		return err
	}
	modified, _ := http.ParseTime(r.header.Get("Last-Modified")) // without a date, any consent covers it
	if allowed, err := t.src.AllowsLoss(ctx, t.link.Site.Endpoint, modified); allowed || err != nil {
		return err
	}
	if survives, err := t.survives(ctx, k); survives || err != nil {
		return err
	}
	return errLoss
}

// isFolder reports whether a store with directories has no versions of the key.
func (k *keyState) isFolder() bool { return strings.HasSuffix(k.name, "/") }

// hasVersionID reports whether the destination's object is a version that no write or delete marker replaces.
func (k *keyState) hasVersionID() bool {
	return !k.isFolder() && k.remote.version != "" && k.remote.version != "null"
}

// survives reports whether versioning keeps the data of the destination's object when its key is written or deleted.
func (b *bucket) survives(ctx context.Context, k *keyState) (bool, error) {
	if k.hasVersionID() {
		return true, nil
	}
	versioning, err := b.versioning(ctx)
	return versioning.Covers(k.name) && (!k.isFolder() || k.remote.size == 0), err
}

// versioning returns the bucket's versioning. A store that does not report it counts as one without it.
func (b *bucket) versioning(ctx context.Context) (v Versioning, err error) {
	if _, err := b.doXML(ctx, &site.Request{Method: http.MethodGet, Query: "versioning="}, &v); isTemporary(err) || errors.As(err, &linkError{}) {
		return v, err
	}
	return v, nil
}

// hasData reports whether the object has the size and the ETag of a version.
func (r *remoteObject) hasData(row *metapb.ObjectRow) bool {
	return row.Etag != "" && r.hasSize(row.Size) && strings.Trim(r.etag, `"`) == row.Etag
}

// isCopy reports whether the destination's object is the copy of a version that this store has or has deleted. Clients
// keep the mark when they edit an object, so the data must match too, as far as that can be checked.
func (t *transfer) isCopy(ctx context.Context, k *keyState) (bool, error) {
	name, r := []byte(k.name), k.remote
	after, through := rangestate.Before(name), &metapb.VersionPos{Key: name}
	if seq := uint64(r.mark.Seq); !r.mark.IsNull() {
		after.Seq, through.Seq = seq+1, seq
	}
	rows, _, err := t.src.Rows(ctx, after, through, moreRows)
	return slices.ContainsFunc(rows, func(keyed *metapb.KeyedRow) bool {
		row := keyed.Row
		return r.hasData(row) || idOf(row) == r.mark && (row.RemovedMs != 0 || r.hasSize(row.Size) && !t.keepsETag(&keyState{want: row, remote: r}))
	}), err
}

// checkHeldDelete returns an error if the write of a key carries out a delete that waits for an operator.
func (t *transfer) checkHeldDelete(ctx context.Context, k *keyState) error {
	switch {
	case k.revoked:
		return t.src.CheckHold(ctx, t.changes, k.newer, status.HeldDelete)
	case k.want.GetDeleteMarker():
		return t.src.CheckHold(ctx, t.changes, k.want, status.HeldDelete)
	}
	return nil
}

// checkHeldLocks returns an error if updates weaken a lock, and that waits for an operator.
func (t *transfer) checkHeldLocks(ctx context.Context, k *keyState, updates []*site.Request) error {
	if t.guard == nil && slices.ContainsFunc(updates, func(r *site.Request) bool {
		return r.Header.Get(bypassHeader) != "" || strings.Contains(r.Query, "legal-hold=") && !k.want.GetAttributes().GetLegalHold()
	}) {
		return t.src.CheckHold(ctx, t.changes, k.want, status.HeldLock)
	}
	return nil
}
