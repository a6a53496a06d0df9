package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// unsentWrites returns a gap for each site that can still overwrite restored keys with writes from before the restore.
// It is asked at the start, because writes that arrive during the restore may miss their batch.
func (s *selection) unsentWrites(ctx context.Context) (gaps []string, err error) {
	if s.bucket.Replication == nil {
		return nil, nil
	}
	sites, err := s.cfg.SitesWithUnsentWrites(ctx, s.bucket)
	for _, site := range sites {
		gaps = append(gaps, fmt.Sprintf("Site %s has unsent writes, or cannot be asked for them. Unless it only receives from this bucket, they can bring the damage back. "+
			"Repeat the restore when 'cairn replication status --wait' succeeds. If the site is lost, stop replicating to it.", site))
	}
	return gaps, err
}

// toRepeat returns the restores up to this one whose keys may get late writes of another site. Only a complete restore
// of all their keys replaces them.
func (j *job) toRepeat() []status.EarlierRestore {
	if j.FinishedMS == 0 {
		return j.EarlierUnsent
	}
	q := j.Request
	all := slices.DeleteFunc(slices.Clone(j.EarlierUnsent), func(e status.EarlierRestore) bool {
		covers := q.Key == "" && strings.HasPrefix(cmp.Or(e.Key, e.Prefix), q.Prefix) || q.Key != "" && q.Key == e.Key
		return covers && !j.Canceled
	})
	if j.Unsent {
		all = append(all, status.EarlierRestore{Prefix: q.Prefix, Key: q.Key, Started: timeOfMS(j.StartedMS)})
	}
	if len(all) > earlierMax {
		return []status.EarlierRestore{{Started: all[0].Started}} // the whole bucket
	}
	return all
}

// oneWayNote is the entry of a tally for keys with a version for which cameOneWay is true.
const oneWayNote = "one-way"

// cameOneWay reports whether a version is from a site that unsentWrites cannot ask, because no rule leads back to it.
func (s *selection) cameOneWay(row *metapb.ObjectRow) bool {
	return !s.LocalView && row.GetSync().GetReplica() && s.bucket.Replication == nil && s.bucket.Home == nil
}

func (t *tally) senderGaps() []string {
	if t.Keys[oneWayNote] == 0 {
		return nil
	}
	return []string{"This bucket has replicas from a site that cannot be asked for its unsent writes, which can bring the damage back. " +
		"Restore at that site. If it is lost or no longer replicates to this bucket, add --local-view."}
}

// compareSites is the last step of a restore in a bucket with replication. comparing ends when it is canceled.
func (r *Restorer) compareSites(ctx, comparing context.Context, from *job) (*job, error) {
	var found tally
	gaps := []string{"The comparison with the other sites was canceled. Run 'cairn replication verify'."}
	if !from.Canceled {
		var err error
		if gaps, err = r.findDifferences(comparing, from, &found); transient(err) || comparing.Err() != nil {
			return from, err
		} else if err != nil {
			gaps = []string{fmt.Sprintf("The result was not compared with the other sites: %s.", errs.Message(err))}
		}
	}
	saved, err := r.update(ctx, from.Request.Bucket, from.StartedMS, func(j *job) {
		j.Gaps, j.Differs = append(j.gaps(), gaps...), len(gaps) > 0
		j.FinishedMS, j.Canceled = r.cfg.Meta.NowMS(), false
		for _, key := range found.Examples[differsName] {
			j.Tally.addNote(differsName, key)
		}
		if n := found.Keys[differsName]; n > 0 {
			j.Tally.Keys[differsName] = n
		}
	})
	if err != nil {
		return from, err
	}
	return saved, nil
}

// findDifferences returns a gap for each destination that is not known to show the result, and adds the keys to found.
func (r *Restorer) findDifferences(ctx context.Context, j *job, found *tally) (gaps []string, err error) {
	s, err := r.resume(ctx, j)
	if err != nil {
		return nil, err
	}
	for _, destination := range replication.Destinations(s.bucket.Replication) {
		site, _ := replication.Split(destination)
		before := found.Keys[differsName]
		err := r.cfg.CompareRestored(ctx, j.Request, j.AppliedMS, destination, func(key string) { found.addNote(differsName, key) })
		switch {
		case err != nil:
			gaps = append(gaps, fmt.Sprintf("The result could not be compared with site %s (%s). Check 'cairn replication status', and repeat the restore.", site, errs.Message(err)))
		case found.Keys[differsName] > before:
			gaps = append(gaps, fmt.Sprintf("Site %s does not show the result. 'cairn replication verify %s' shows why. Then repeat the restore, or run it there.", site, s.Bucket))
		}
	}
	return gaps, ctx.Err()
}
