package s3dest

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
)

// Write is a write or delete of an object that is about to be sent.
type Write struct {
	Bucket, Key string
	Row         *metapb.ObjectRow // the version or delete marker to send; nil: the key has none left
	// Over has the headers of the current object, on which the write is conditional if the store allows; nil: there is
	// none.
	Over     http.Header
	OverSize int64
	// Done is set by a guard that needs the result: the version ID and ETag of the copy, or nil if the store has
	// certainly created none. It is not called if the result is unknown.
	Done func(*metapb.WriteBackCopy) error
}

// Guard protects a store that has data of its own.
type Guard interface {
	// GuardWrite decides about each Write. An error keeps it from being sent.
	GuardWrite(context.Context, *Write) error
	// GuardProperties returns which properties must not be sent to the object from which a version was imported. It is
	// called again after sending, to see what has arrived.
	GuardProperties(ctx context.Context, bucket, key string, row *metapb.ObjectRow) (kept [rangestate.PropertyCount]bool, err error)
}

// Results of a Guard that are no failures.
var (
	ErrLeave   = errors.New("the destination keeps its object")
	ErrChanged = errors.New("the key has changed") // both sites are read again
)

// OpenGuarded is Open with a guard.
func OpenGuarded(link *site.Link, name string, guard Guard) replicate.Destination {
	b := Open(link, name).(*bucket)
	b.guard = guard
	return b
}

// guarded returns a step that asks the guard first or, without one, checks for loss.
func (t *transfer) guarded(ctx context.Context, k *keyState, step func() error) func() error {
	if t.guard == nil {
		return func() error {
			if err := t.checkLoss(ctx, k); err != nil {
				return err
			}
			return step()
		}
	}
	return func() error {
		w := &Write{Bucket: t.name, Key: t.key, Row: k.want}
		if k.remote != nil {
			w.Over, w.OverSize = k.remote.header, int64(k.remote.size)
		}
		switch err := t.guard.GuardWrite(ctx, w); {
		case errors.Is(err, ErrChanged):
			return nil
		case err != nil:
			return err
		}
		k.describe = true
		err := step()
		rejected := statusOf(err) >= http.StatusBadRequest && statusOf(err) < http.StatusInternalServerError && !wasRepeated(err)
		switch {
		case w.Done != nil && err == nil:
			return w.Done(k.created)
		case w.Done != nil && rejected:
			return cmp.Or(w.Done(nil), err)
		}
		return err
	}
}

// copyOf returns what a write has created, from the headers and the ETag of its response.
func copyOf(response http.Header, etag string) *metapb.WriteBackCopy {
	return &metapb.WriteBackCopy{VersionId: response.Get("X-Amz-Version-Id"), Etag: strings.Trim(etag, `"`)}
}

// isOrigin reports whether the wanted version was imported from the destination's object. They may differ in their
// encryption, and in headers that cairn does not keep.
func (b *bucket) isOrigin(k *keyState) bool {
	row, r := k.want, k.remote
	return b.guard != nil && row.Origin != nil && r != nil && r.size == row.Size && strings.Trim(r.etag, `"`) == row.Etag &&
		cmp.Or(r.version, "null") == cmp.Or(row.Origin.VersionId, "null")
}

// ownProperties reports which properties of the wanted version the destination should get. An object from which it was
// imported gets only what clients have changed here, because it may have later changes of its own.
func (b *bucket) ownProperties(k *keyState) (tags, hold, retention bool) {
	if !b.isOrigin(k) {
		return true, true, true
	}
	changed := rangestate.ChangedByClients(k.want)
	own := func(property int) bool { return changed[property] && !k.kept[property] }
	return own(rangestate.PropertyTags), own(rangestate.PropertyHold), own(rangestate.PropertyRetention)
}

// guardProperties asks the guard which properties the destination keeps.
func (b *bucket) guardProperties(ctx context.Context, k *keyState) (err error) {
	if b.isOrigin(k) {
		k.kept, err = b.guard.GuardProperties(ctx, b.name, k.name, k.want)
	}
	return err
}

// unsentProperties returns an error if the destination keeps a property, and so lacks a client's change.
func (k *keyState) unsentProperties() error {
	for i, kept := range k.kept {
		if kept && rangestate.PropertiesOf(k.want.Attributes)[i] != rangestate.Baseline(k.want)[i] {
			return errors.New("its tags or locks were changed in both stores, and each keeps its own: make them equal")
		}
	}
	return nil
}
