package s3dest

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/replication/replicate"
	"cairn/server/status"
)

// planBatchSize is the number of keys whose effects are kept in memory, so that they are reported in their order.
const planBatchSize = 1000

// Plan implements replicate.Planner. Each key that both sites have costs a request.
func (b *bucket) Plan(ctx context.Context, src *replicate.Source, found func(key, effect string)) error {
	versioning, err := b.versioning(ctx)
	if err != nil {
		return err
	}
	for after := ""; ; {
		names, err := b.keysAfter(ctx, after)
		if err != nil {
			return err
		}
		effects := make([]string, len(names))
		group, groupCtx := errgroup.WithContext(ctx)
		group.SetLimit(keyConcurrency)
		for i, name := range names {
			group.Go(func() (err error) {
				// Stores with directories have no versions of keys that end with a slash.
				if effects[i], err = b.effect(groupCtx, src, name, versioning.Covers(name) && !strings.HasSuffix(name, "/")); err != nil {
					return fmt.Errorf("key %q at the destination: %w", name, err)
				}
				return nil
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		for i, effect := range effects {
			if effect != "" {
				found(names[i], effect)
			}
		}
		if len(names) < planBatchSize {
			return nil
		}
		after = names[len(names)-1]
	}
}

// keysAfter returns the next planBatchSize keys of the destination.
func (b *bucket) keysAfter(ctx context.Context, after string) (names []string, err error) {
	query := client.ListQuery{After: client.Position{Key: after}}
	err = b.list(ctx, query, func(name string) bool {
		if name > after {
			names = append(names, name)
		}
		return len(names) < planBatchSize
	})
	return names, err
}

// effect returns what Send would do to an object of the destination; "": nothing.
func (b *bucket) effect(ctx context.Context, src *replicate.Source, name string, versioned bool) (string, error) {
	if k, err := readKey(ctx, src, name, nil, time.Time{}); err != nil || k.want == nil {
		return "", err
	}
	k, err := b.readKeyState(ctx, src, name)
	if client.AsError(err) != nil && !isTemporary(err) { // Send replaces the object as soon as it can read it
		return status.MergeLost, nil
	}
	if err != nil || k.remote == nil {
		return "", err
	}
	act, _ := b.decide(k)
	switch {
	case act == actionNone, act == actionConflict:
		return "", nil
	case act == actionProperties:
		updates, err := b.propertyUpdates(ctx, k)
		if err != nil || len(updates) == 0 {
			return "", err
		}
		if strings.Contains(updates[0].Query, "tagging=") { // locks come first
			return status.MergeTags, nil
		}
		return status.MergeLock, nil
	case act == actionWrite && strings.Trim(k.remote.etag, `"`) == k.want.Etag:
		return status.MergeSame, nil
	}
	if !versioned && !b.isUndone(k) {
		if kept, err := hasOriginal(ctx, src, k); err != nil || !kept {
			return status.MergeLost, err
		}
	}
	if act == actionRemove {
		return status.MergeHidden, nil
	}
	return status.MergeReplaced, nil
}

// hasOriginal reports whether the destination's object is the copy of a version that this store still has.
// Clients keep the mark when they edit an object, so only the ETag proves that.
func hasOriginal(ctx context.Context, src *replicate.Source, k *keyState) (bool, error) {
	if k.remote.mark.IsNull() {
		return false, nil
	}
	name, seq := []byte(k.name), uint64(k.remote.mark.Seq)
	rows, _, err := src.Rows(ctx, &metapb.VersionPos{Key: name, Seq: seq + 1}, &metapb.VersionPos{Key: name, Seq: seq}, 1)
	return len(rows) == 1 && rows[0].Row.RemovedMs == 0 && idOf(rows[0].Row) == k.remote.mark && k.remote.hasData(rows[0].Row), err
}
