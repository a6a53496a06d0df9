package s3dest

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/replication/replicate"
	"cairn/server/status"
)

// The rows of a key are read in pages. The first row usually decides.
const (
	firstRows = 2
	moreRows  = 1000
)

// keyState is the state of a key on both sites.
type keyState struct {
	name   string
	now    time.Time // at the destination, whose clock ends the copy's retention
	remote *remoteObject

	// want is the newest version or delete marker that a rule selects, and rule is that rule; nil: there is none.
	want *metapb.ObjectRow
	rule *metapb.ReplicationRule
	// newer is the row that the copy's mark names, if that comes before want; nil: there is none.
	newer *metapb.ObjectRow
	// revoked means that newer is a tombstone that the destination is to get.
	revoked bool
	// Of the rows before want: the first one, and whether any is not a tombstone.
	first *metapb.ObjectRow
	live  bool
	// permanent means that want is a delete marker, and that the destination would keep no version of its object.
	permanent bool
	// gone means that want was sent, has expired here, and has no copy any more. Sending it again would undo an expiry there.
	gone bool

	created *metapb.WriteBackCopy // by the last write

	// Decisions of a Guard:
	describe bool
	kept     [rangestate.PropertyCount]bool
}

var errSameBucket = errors.New("the destination is this same bucket: register the site again with the other store's endpoint")

// readKeyState reads the copy of a key, and then its rows. In this order, the rows are never older than the copy.
func (b *bucket) readKeyState(ctx context.Context, src *replicate.Source, name string) (*keyState, error) {
	if !b.supportsKey(name) {
		return readKey(ctx, src, name, nil, time.Time{})
	}
	r, now, err := b.headAt(ctx, name)
	if isKeyRejected(err) {
		// The response to HEAD has no reason. The object may exist, and need a customer's key.
		listed := false
		if lerr := b.list(ctx, client.ListQuery{Prefix: name, MaxKeys: 1}, func(key string) bool {
			listed = key == name
			return false
		}); !listed && (lerr == nil || isKeyRejected(lerr)) {
			now, err = dateOf(client.AsError(err).Header), nil
		}
	}
	if err != nil {
		return nil, err
	}
	k, err := readKey(ctx, src, name, r, now)
	if err != nil || r == nil || !k.want.GetDeleteMarker() || b.guard != nil { // a guard decides for itself
		return k, err
	}
	survives, err := b.survives(ctx, k)
	k.permanent = !survives
	return k, err
}

// isKeyRejected reports whether a store may have rejected the name of a key.
func isKeyRejected(err error) bool {
	s := statusOf(err)
	return s == http.StatusBadRequest || s == http.StatusConflict || s == http.StatusRequestURITooLong
}

// supportsKey reports whether the store can have a key. If not, it must get no request for it.
func (b *bucket) supportsKey(name string) bool { return b.supports(featurePathKeys) || !pathLike(name) }

// readKey reads the rows of a key whose copy is r.
func readKey(ctx context.Context, src *replicate.Source, name string, r *remoteObject, now time.Time) (*keyState, error) {
	k, raw := &keyState{name: name, remote: r, now: now}, []byte(name)
	rules, err := src.Rules(ctx, raw)
	if err != nil {
		return nil, err
	}
	after, through := rangestate.Before(raw), &metapb.VersionPos{Key: raw}
	expired := false // a lifecycle rule's marker hides the remaining rows
	for limit, more := firstRows, true; more; limit = moreRows {
		var rows []*metapb.KeyedRow
		if rows, more, err = src.Rows(ctx, after, through, limit); err != nil {
			return nil, err
		}
		for _, keyed := range rows {
			row, rule := keyed.Row, src.SendingRule(rules, raw, keyed.Row)
			if rule != nil && row.RemovedMs == 0 {
				k.want, k.rule = row, rule
				if expired && r == nil {
					k.gone, err = src.WasSent(ctx, raw, rule, row)
				}
				return k, err
			}
			expired = expired || (row.RemovedMs == 0 && replication.IsExpiry(row))
			if r != nil && r.mark == idOf(row) {
				if k.newer = row; rule != nil {
					if k.revoked, err = src.SendsDelete(ctx, raw, row); err != nil {
						return nil, err
					}
				}
			}
			if k.live = k.live || row.RemovedMs == 0; k.first == nil {
				k.first = row
			}
			after.Seq = row.Seq
		}
	}
	return k, nil
}

// action is what a key needs.
type action int

const (
	actionNone       action = iota
	actionWrite             // the wanted version
	actionRemove            // the copy
	actionProperties        // compare tags and locks, and update them
	actionConflict          // the copy is newer than anything that this store knows
)

// decide returns what a key needs, and how the sites differ; "": in nothing except perhaps properties.
func (b *bucket) decide(k *keyState) (action, string) {
	ahead := k.remote != nil && !k.remote.mark.IsNull() && uint64(k.remote.mark.Seq) > k.want.GetSeq()
	stays := ahead && !k.revoked && !b.isUndone(k)
	switch {
	case ahead && k.newer == nil && k.want != nil:
		return actionConflict, status.DiffersContent
	case ahead && k.newer == nil:
		return actionNone, status.DiffersExtra
	case ahead && k.newer.RemovedMs == 0: // a rule selected it when it was sent
		return actionNone, ""
	case stays && replication.IsExpiry(k.newer):
		return actionNone, replicate.Kept
	case stays:
		return actionNone, status.DiffersNotDeleted
	case k.gone:
		return actionNone, replicate.Gone
	case k.remote == nil && (k.want == nil || k.want.DeleteMarker):
		return actionNone, ""
	case k.permanent && !k.rule.GetVersionDeletes():
		return actionNone, replicate.Kept
	case k.want.GetDeleteMarker(), k.want == nil && ahead:
		return actionRemove, status.DiffersNotDeleted
	case k.want == nil && k.live:
		return actionNone, ""
	case k.want == nil: // nothing shows that the object came from here
		return actionNone, status.DiffersExtra
	case k.remote == nil, b.isUndone(k):
		return actionWrite, status.DiffersMissing
	case !b.sameContent(k) && !b.isOrigin(k):
		return actionWrite, status.DiffersContent
	}
	return actionProperties, ""
}

// isUndone reports whether the copy is that of a removed version, whose place the wanted row has taken here. That row is
// then sent like a new one, even if no rule sends deletes of versions. The old store of an import follows only deletes.
func (b *bucket) isUndone(k *keyState) bool {
	isNewest := k.want != nil && k.want.NoncurrentMs == 0
	return isNewest && k.newer.GetRemovedMs() != 0 && b.guard == nil
}

// encryptionOf returns how the copy of the wanted version must be encrypted.
func (b *bucket) encryptionOf(k *keyState) metapb.Encryption_Mode {
	if b.allowUnencrypted && !b.supports(featureEncryption) {
		return metapb.Encryption_NONE
	}
	return k.want.GetAttributes().GetEncryption().GetMode()
}

// unencrypted reports whether the copy must be encrypted and is not.
func (b *bucket) unencrypted(k *keyState) bool {
	return b.encryptionOf(k) != metapb.Encryption_NONE && k.remote.header.Get(encryptionHeader) == ""
}

// copyOfRemote reports whether the wanted version was itself replicated from the destination's object.
func (k *keyState) copyOfRemote() bool {
	return k.remote.version != "" && slices.ContainsFunc(k.want.GetAttributes().GetUser(), func(kv *metapb.KV) bool {
		return kv.Name == markName && strings.HasPrefix(kv.Value, k.remote.version+"-")
	})
}
