package history

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/server/status"
)

const (
	failureShown = 24 * time.Hour // after the end of a restore
	troublesMax  = 20             // of each kind
)

// Troubles returns the waiting shorter periods and the failed restores that the Expirer has last found.
func (k *Keeper) Troubles() []status.Trouble {
	if found := k.troubles.Load(); found != nil {
		return *found
	}
	return nil
}

// updateTroubles takes the IDs of all buckets, and the buckets whose period is about to become shorter.
func (k *Keeper) updateTroubles(ctx context.Context, exists map[uint64]bool, shortened []*metapb.SysBucket) error {
	var found []status.Trouble
	for _, b := range shortened[:min(len(shortened), troublesMax)] {
		found = append(found, status.Trouble{Name: "history-shortened", Subject: b.Name, Text: fmt.Sprintf(
			"Its period changes from %d to %d days at %s. If that is not intended, run 'cairn bucket history %s --days %d'",
			b.History.Days, b.History.NextDays, textOfMS(b.History.NextMs), b.Name, b.History.Days)})
	}
	failures := map[string]string{} // by bucket. Running jobs sort last, and so replace ended ones
	err := eachJob(ctx, k.Meta, jobPrefix, func(_ string, j *job, damage error) {
		switch {
		case damage != nil || !exists[j.Request.BucketID]:
		case j.Unsent && j.FinishedMS != 0 && k.mayReplicate(ctx, j.Request.Bucket): // the other site may return after weeks
			failures[j.Request.Bucket] = "Late writes of another site can bring the damage back, so repeat it when that site has caught up"
		case len(j.toRepeat()) > 0 && k.mayReplicate(ctx, j.Request.Bucket):
			failures[j.Request.Bucket] = cmp.Or(j.failure(), "Late writes of another site can undo an earlier restore, so repeat that one for all its keys when that site has caught up")
		case j.FinishedMS == 0 || !k.Meta.Time().ReachedMS(j.FinishedMS+failureShown.Milliseconds()):
			failures[j.Request.Bucket] = j.failure()
		}
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(failures, func(_, text string) bool { return text == "" })
	for _, bucket := range slices.Sorted(maps.Keys(failures))[:min(len(failures), troublesMax)] {
		found = append(found, status.Trouble{Name: "bucket-restore", Subject: bucket, Text: fmt.Sprintf(
			"%s. 'cairn bucket restore %s --status' shows the cause", failures[bucket], bucket)})
	}
	k.troubles.Store(&found)
	return nil
}

// mayReplicate reads the bucket, because listings omit its rules. An error must not end an alarm.
func (k *Keeper) mayReplicate(ctx context.Context, bucket string) bool {
	b, err := k.Meta.BucketNamed(ctx, bucket)
	return err != nil || b.Replication != nil
}

// failure returns what is wrong with a job, or "". It omits the error, which may name a key.
func (j *job) failure() string {
	switch c := j.Tally.Counts; {
	case j.Error != "" && j.FinishedMS == 0:
		return "It is stuck, and cairn keeps trying"
	case j.Error != "":
		return "It has stopped before its end"
	case c.Failed > 0:
		return fmt.Sprintf("It could not restore %d of %d keys", c.Failed, c.Examined)
	case j.Differs:
		return "Another site may not show its result"
	}
	return ""
}
