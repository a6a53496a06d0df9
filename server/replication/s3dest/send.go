package s3dest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"cairn/proto/sitepb"
	"cairn/s3api/client"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// writesMax is how often one attempt writes a key that keeps changing.
const writesMax = 4

// Send implements replicate.Destination.
func (b *bucket) Send(ctx context.Context, src *replicate.Source, changes []*replicate.Change) (*sitepb.BucketState, error) {
	var names []string
	byKey := map[string][]*replicate.Change{}
	for _, c := range changes {
		name := string(c.Key)
		if byKey[name] == nil {
			names = append(names, name)
		}
		byKey[name] = append(byKey[name], c)
	}
	var doubt atomic.Bool // an error, or the absence of a copy, may be that of the whole bucket
	sends, sending := errgroup.WithContext(ctx)
	sends.SetLimit(keyConcurrency)
	for _, name := range names {
		sends.Go(func() error {
			t := &transfer{bucket: b, src: src, key: name, changes: byKey[name]}
			err := t.run(sending, byKey[name])
			if b.concernsAllKeys(sending, err) {
				return err
			}
			if t.absent || client.AsError(err) != nil {
				doubt.Store(true)
			}
			if isTemporary(err) {
				err = errs.Wrap(errs.Unavailable, "replicate", "", err)
			}
			for _, c := range byKey[name] {
				if c.Err == nil {
					c.Err = err
				}
			}
			return nil
		})
	}
	err := sends.Wait()
	if err == nil && doubt.Load() {
		_, err = b.checkReachable(ctx)
	}
	return nil, err
}

// concernsAllKeys reports whether the error of one key is a reason to give up its batch. Stores also throttle single
// keys. Such a key must fail alone, or its batch would be repeated without end, and hold up the queue.
func (b *bucket) concernsAllKeys(ctx context.Context, err error) bool {
	if errors.As(err, &linkError{}) || statusOf(err) == http.StatusInsufficientStorage {
		return true
	}
	if e := client.AsError(err); e == nil || !e.Overloaded() {
		return false
	}
	_, err = b.checkReachable(ctx)
	return err != nil
}

// transfer is one attempt to make the copy of a key equal to its latest state.
type transfer struct {
	*bucket
	src   *replicate.Source
	key   string
	quick bool // see replicate.Change
	lock  *replicate.KeyLock

	changes []*replicate.Change // of the key; at least one

	uploads bool              // an upload of the key may be left at the destination
	absent  bool              // the last look found no copy
	written storage.VersionID // the last version that this attempt has written
	etag    string            // that the store returned for it
	fenced  bool              // that write has replaced exactly the copy that was read before it
}

// run sends the key of these changes. It sets Err of those that fail for a reason of their own.
func (t *transfer) run(ctx context.Context, changes []*replicate.Change) (err error) {
	due := false
	for _, c := range changes {
		var v *replicate.Version
		if v, c.Err = t.src.Open(ctx, c.Key, c.VersionSeq); v != nil {
			v.Close()
		}
		due, t.quick = due || c.Err == nil, c.Quick
		t.uploads = t.uploads || v == nil || v.Row.RemovedMs != 0 || t.isMultipart(v.Row)
	}
	if !due {
		return nil
	}
	if t.lock, err = t.src.LockKey(ctx, []byte(t.key), t.quick); err != nil {
		return err
	}
	defer t.lock.Unlock()
	if err := t.converge(ctx); err != nil || !t.uploads || !t.supports(featureMultipart) || !t.supportsKey(t.key) {
		return err
	}
	if _, err = t.findUpload(ctx, t.key, nil); t.absent && isKeyRejected(err) {
		return nil
	}
	return err
}

// converge writes until a look at both sites finds nothing to write. The look after the last write is what corrects a
// write that was overtaken by a newer one of another node.
func (t *transfer) converge(ctx context.Context) error {
	for writes := 0; ; writes++ {
		k, err := t.readKeyState(ctx, t.src, t.key)
		if err != nil {
			return err
		}
		t.absent = k.remote == nil
		isQueued := slices.ContainsFunc(t.changes, func(c *replicate.Change) bool { return c.VersionSeq == k.want.GetSeq() })
		k.gone = k.gone && !isQueued
		step, err := t.next(ctx, k)
		switch {
		case err != nil, step == nil:
			return err
		case writes < writesMax:
		case t.fenced && t.holdsWritten(k) && (k.want == nil || idOf(k.want) != t.written):
			return nil // the key changes faster than it is sent, and the newer change has an entry of its own
		default:
			return errs.New(errs.Busy, "replicate", "", "the copy still differs after several writes: either the key changes constantly, or the site does not keep its tags, locks or deletion")
		}
		switch err := step(); {
		case errors.Is(err, ErrLeave):
			return nil
		case writes == 0 && errors.As(err, &linkError{}): // only the next look shows whether it has arrived
		case err != nil && !isWriteConflict(err):
			return err
		}
	}
}

// holdsWritten reports whether the copy is the one that this attempt has written last.
func (t *transfer) holdsWritten(k *keyState) bool {
	return k.remote != nil && !t.written.IsNull() && (k.remote.mark == t.written || k.remote.mark.IsNull() && k.remote.etag == t.etag)
}

// next returns the write that a key needs next, or nil.
func (t *transfer) next(ctx context.Context, k *keyState) (step func() error, err error) {
	act, _ := t.decide(k)
	switch {
	case act == actionNone:
		return nil, nil
	case act == actionConflict:
		return nil, fmt.Errorf("the destination may have the only copy of version %s, which is newer and does not exist here: download it from there, and then write the key again here", k.remote.mark)
	case k.remote != nil && k.want != nil && k.remote.version == idOf(k.want).String() && t.name == t.src.Name:
		return nil, errSameBucket
	case act == actionRemove:
		return t.guarded(ctx, k, func() error {
			got, _, err := t.do(ctx, &site.Request{Method: http.MethodDelete, Key: t.key, Header: t.preconditions(featureIfDelete, k.remote)})
			t.fenced, k.created = false, copyOf(got, "")
			return err
		}), nil
	case act == actionWrite && k.remote != nil && t.unencrypted(k) && (k.remote.mark == idOf(k.want) || t.written == idOf(k.want)):
		return nil, errors.New("the site has stored the copy without encryption, and this store has the original: delete the copy there, and register the site again with --replace")
	case act == actionWrite && !(t.written == idOf(k.want) && t.holdsWritten(k) && k.remote.size == k.want.Size):
		// A copy that was just written may differ because the store changes a header. Writing it again would not help.
		return t.guarded(ctx, k, func() error { return t.write(ctx, k) }), nil
	}
	if err := t.guardProperties(ctx, k); err != nil {
		return nil, err
	}
	updates, err := t.propertyUpdates(ctx, k)
	if err != nil || len(updates) == 0 {
		return nil, cmp.Or(err, k.unsentProperties())
	}
	if err := t.checkHeldLocks(ctx, k, updates); err != nil {
		return nil, err
	}
	return func() (err error) {
		t.fenced = false
		for i := 0; i < len(updates) && err == nil; i++ {
			_, _, err = t.do(ctx, updates[i])
		}
		return cmp.Or(err, t.guardProperties(ctx, k))
	}, nil
}

// write sends the wanted version with its data.
func (t *transfer) write(ctx context.Context, k *keyState) error {
	if !t.supportsKey(t.key) {
		return unsupported(`the site cannot store keys with "//", "." or ".." as a path segment, or with a leading "/"`)
	}
	if replicate.IsLarge(k.want.Size) {
		if t.quick {
			return replicate.ErrLarge
		}
		t.lock.MarkLarge()
	}
	v, err := t.src.Open(ctx, []byte(t.key), k.want.Seq)
	if v == nil {
		return err // the next look finds what has replaced it
	}
	defer v.Close()
	if v.Row.RemovedMs != 0 {
		return nil
	}
	k.want, k.rule = v.Row, v.Rule
	if err := v.Readable(); err != nil {
		return err
	}
	header, err := t.objectHeaders(k)
	if err != nil {
		return err
	}
	send, feature := t.put, featureIfPut
	if t.isMultipart(v.Row) {
		send, feature, t.uploads = t.upload, featureIfComplete, true
	}
	etag, err := send(ctx, k, v, header)
	if err == nil {
		t.written, t.etag, t.fenced = idOf(v.Row), etag, t.supports(feature) && k.remote != nil
	}
	return err
}
