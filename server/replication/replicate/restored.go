package replicate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/server/status"
	"cairn/storage/base/retry"
)

// How long a comparison waits for queues that make no progress, with and without an error.
const failingPatience, silentPatience = 20 * time.Second, 10 * time.Minute

// confirmedMax is the number of differences after which further ones are not read twice.
const confirmedMax = 10

// CompareRestored waits until the changes of a restore have reached a destination, and calls differs with each of its
// keys for which clients get another object there. It ignores keys that clients have changed after the range time
// endedMS. A destination that may be a backup can also keep what it had for keys that have not changed since q.At.
func (s *Service) CompareRestored(ctx context.Context, q status.RestoreRequest, endedMS int64, destination string, differs func(key string)) error {
	v, err := s.verifier(ctx, q.Bucket, destination)
	if err != nil {
		return err
	}
	c := &currentComparison{verifier: v, atMS: q.At.UnixMilli(), endedMS: endedMS}
	if c.to, err = s.open(ctx, v.bucket, destination); err != nil {
		return err
	}
	if err := s.awaitArrival(ctx, q.Bucket, destination); err != nil {
		return err
	}
	first, last := []byte(cmp.Or(q.Key, q.Prefix)), []byte(cmp.Or(q.Key, q.Prefix+"\xff")) // keys are UTF-8
	confirmed := 0
	return c.run(ctx, first, last, func(key []byte) error {
		report := func(key []byte) error {
			confirmed++
			differs(string(key))
			return nil
		}
		if confirmed >= confirmedMax { // the sites differ in any case
			return report(key)
		}
		return c.run(ctx, key, key, report) // a client may have changed it between the reads of the two sites
	})
}

// awaitArrival waits until the changes from before the call have left the queues to a destination, or have failed.
func (s *Service) awaitArrival(ctx context.Context, bucket, destination string) error {
	site, remote := replication.Split(destination)
	began, progressed, progress := s.cfg.Now(), time.Now(), uint64(0)
	for pause := (retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}); pause.Wait(ctx); {
		all, err := s.Status(ctx, bucket)
		q := &status.Replication{Error: "the state of its replication cannot be read"}
		if i := slices.IndexFunc(all, func(r status.Replication) bool { return r.Site == site && r.RemoteBucket == remote }); err == nil && i >= 0 {
			if q = &all[i]; q.Paused || q.Drained() || q.CompleteUntil.After(began) {
				return nil
			}
		}
		if q.Sent+q.Examined > progress && (q.Failed == 0 || q.Pending > pageRows) { // failed changes may never arrive
			progressed, progress = time.Now(), q.Sent+q.Examined
		}
		switch waited := time.Since(progressed); {
		case q.Error != "" && waited > failingPatience:
			return errors.New(q.Error)
		case q.Failed > 0 && waited > failingPatience, waited > silentPatience:
			return nil // the comparison shows whether the remaining changes matter
		}
	}
	return context.Cause(ctx)
}

// currentComparison compares only the current version of each key.
type currentComparison struct {
	*verifier
	to            Destination
	atMS, endedMS int64
}

// currentKey is what a currentComparison knows about a key, whose rows may be on several pages.
type currentKey struct {
	key            []byte
	mine           *metapb.ObjectRow // the newest version or delete marker
	theirs         *sitepb.Digest    // likewise, at a cairn site
	touched, later bool              // it has changed after atMS, and after endedMS
}

// run compares the keys from first through last.
func (c *currentComparison) run(ctx context.Context, first, last []byte, differs func(key []byte) error) (err error) {
	var keys []*currentKey
	var failed error
	add := func(key []byte, mine *metapb.ObjectRow, theirs *sitepb.Digest) bool {
		if len(keys) == 0 || !bytes.Equal(keys[len(keys)-1].key, key) {
			if len(keys) >= pageRows {
				failed, keys = cmp.Or(failed, c.judge(ctx, keys, differs)), nil
			}
			keys = append(keys, &currentKey{key: key})
		}
		c.addRow(keys[len(keys)-1], mine, theirs)
		return failed == nil
	}
	for after, more := rangestate.Before(first), true; more; {
		page := c.page(after, &metapb.VersionPos{Key: last})
		if page.Rows, more, err = c.src.Rows(ctx, after, page.Through, pageRows); err != nil {
			return err
		}
		if more {
			page.Through = posOf(page.Rows[len(page.Rows)-1])
		}
		if err := c.pairRows(ctx, page, add); err != nil || failed != nil {
			return cmp.Or(err, failed)
		}
		after = page.Through
	}
	return c.judge(ctx, keys, differs)
}

// addRow takes the next older position of a key. One of the two sites may lack it.
func (c *currentComparison) addRow(k *currentKey, mine *metapb.ObjectRow, theirs *sitepb.Digest) {
	if k.theirs == nil && !theirs.GetRemoved() {
		k.theirs = theirs
	}
	if k.mine == nil && mine.GetRemovedMs() == 0 {
		k.mine = mine
	}
	k.touched = k.touched || max(mine.GetModifiedMs(), mine.GetRemovedMs()) > c.atMS
	k.later = k.later || mine.GetRemovedMs() > c.endedMS || mine.GetModifiedMs() > c.endedMS && !mine.GetSync().GetReplica()
}

// pairRows calls add for each position of a page that this site or a cairn destination has, in their order.
func (c *currentComparison) pairRows(ctx context.Context, page *Page, add func([]byte, *metapb.ObjectRow, *sitepb.Digest) bool) (err error) {
	pairs := &digestMatcher{pair: func(i int, theirs *sitepb.Digest) bool {
		if i < 0 {
			return add(theirs.Key, nil, theirs)
		}
		return add(page.Rows[i].Key, page.Rows[i].Row, theirs)
	}}
	in := &sitepb.CompareRequest{After: page.After, Through: page.Through, Detail: sitepb.Detail_DETAIL_FULL}
	if pairs.mine, err = c.src.objects.Digests(ctx, c.src.Bucket, c.src.Name, page.Rows, in.Detail); err != nil {
		return err
	}
	if p, cairn := c.to.(peer); cairn {
		in.Hash = replication.PageHash(pairs.mine)
		call := func(ctx context.Context, in *sitepb.CompareRequest) (out *sitepb.CompareResponse, err error) {
			err = retry.Do(ctx, retry.Backoff{Min: retryMin, Max: retryMax}, func(try int) (again bool, err error) {
				out, err = p.compare(ctx, in)
				return err != nil && try < verifyTries, err
			})
			return out, err
		}
		if equal, err := pairs.run(ctx, call, in); !equal {
			return err
		}
	}
	for i, same := range pairs.mine {
		pairs.pair(i, same)
	}
	return nil
}

// judge calls differs with those of some complete keys that differ. Other stores than cairn are asked only here.
func (c *currentComparison) judge(ctx context.Context, keys []*currentKey, differs func(key []byte) error) (err error) {
	var diffs []Difference
	page, rules := c.page(nil, nil), replication.RulesTo(c.bucket.Replication, c.src.Destination)
	for _, k := range keys {
		switch _, cairn := c.to.(peer); {
		case k.later || !c.exact && !(k.touched && covers(rules, k.key)):
		case !cairn:
			page.Only = append(page.Only, &metapb.VersionPos{Key: k.key})
		case !c.currentObjectsMatch(k):
			diffs = append(diffs, Difference{Key: k.key})
		}
	}
	if page.Only != nil {
		diffs, err = c.compare(ctx, page)
	}
	for i := 0; i < len(diffs) && err == nil; i++ {
		err = differs(diffs[i].Key)
	}
	return err
}

// currentObjectsMatch reports whether clients get the same object at both sites, or none. Unless the comparison is
// exact, an object that no rule selects may be missing at the destination.
func (c *currentComparison) currentObjectsMatch(k *currentKey) bool {
	here, there := k.mine != nil && !k.mine.DeleteMarker, k.theirs != nil && !k.theirs.DeleteMarker
	switch {
	case k.mine.GetSeq() == k.theirs.GetSeq() && k.mine.GetNonce() == k.theirs.GetNonce():
		return true
	case here && there: // a version can return under another number. The hash has its date, so no other write matches
		return bytes.Equal(replication.DigestOf(k.key, k.mine).Content, k.theirs.Content)
	case !c.exact && !c.src.standby && replication.IsExpiry(k.mine): // the destination keeps its copy
		return true
	case here:
		return !c.exact && replication.RuleFor(c.bucket.Replication, c.src.Destination, k.key, k.mine) == nil
	}
	return !there
}
