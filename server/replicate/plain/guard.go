package plain

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/server/replicate"
	"cairn/server/site"
)

// Write is a write or delete of an object that is about to be sent.
type Write struct {
	Bucket, Key string
	Row         *metapb.ObjectRow // the version or delete marker to send; nil: the key has none left
	// Over has the headers of the current object, on which the write is conditional if the store allows; nil: there is
	// none.
	Over     http.Header
	OverSize int64
}

// Guard decides about each Write to a store that has data of its own. An error keeps the write from being sent.
type Guard func(context.Context, *Write) error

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

// guarded returns a step that asks the guard first.
func (t *transfer) guarded(ctx context.Context, k *key, step func() error) func() error {
	if t.guard == nil {
		return step
	}
	return func() error {
		w := &Write{Bucket: t.name, Key: t.key, Row: k.want}
		if k.remote != nil {
			w.Over, w.OverSize = k.remote.header, int64(k.remote.size)
		}
		switch err := t.guard(ctx, w); {
		case errors.Is(err, ErrChanged):
			return nil
		case err != nil:
			return err
		}
		return step()
	}
}

// isOrigin reports whether the wanted version was imported from the destination's object. They may differ in their
// encryption, and in headers that cairn does not keep.
func (b *bucket) isOrigin(k *key) bool {
	row, r := k.want, k.remote
	return b.guard != nil && row.Origin != nil && r != nil && r.size == row.Size && strings.Trim(r.etag, `"`) == row.Etag &&
		cmp.Or(r.version, "null") == cmp.Or(row.Origin.VersionId, "null")
}

// ownProperties reports which properties of the wanted version the destination should get. An object from which it was
// imported gets only what clients have changed here, because it may have later changes of its own.
func (b *bucket) ownProperties(k *key) (tags, hold, retention bool) {
	if !b.isOrigin(k) {
		return true, true, true
	}
	tagsAt, holdAt, retentionAt := rangestate.ClientChanges(k.want)
	return tagsAt != 0, holdAt != 0, retentionAt != 0
}
