package importer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"

	"golang.org/x/sync/errgroup"

	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
)

const (
	kindLifecycle = "lifecycle" // of carry's items
	noRules       = "none"      // in place of a hash
)

// lifecycle returns a hash of a bucket's lifecycle rules.
func (src *source) lifecycle(ctx context.Context, bucket string) (string, error) {
	var doc struct {
		Rules []struct {
			Text string `xml:",innerxml"`
		} `xml:"Rule"`
	}
	switch err := src.getXML(ctx, &site.Request{Bucket: bucket, Query: "lifecycle="}, &doc); {
	case err == nil:
	case client.AsError(err) == nil && !isMalformed(err), client.AsError(err) != nil && isTemporary(err), client.HasStatus(err, http.StatusNotFound) && client.AsError(err).Code == "NoSuchBucket":
		return "", err
	case client.HasStatus(err, http.StatusForbidden) && src.checkReachable(ctx, bucket) != nil: // it denies more than this request
		return "", err
	}
	if len(doc.Rules) == 0 {
		return noRules, nil
	}
	var all strings.Builder
	for _, r := range doc.Rules {
		all.WriteString(r.Text + "\n")
	}
	sum := sha256.Sum256([]byte(all.String()))
	return hex.EncodeToString(sum[:16]), nil
}

// rulesRow is the hash of a bucket's lifecycle rules as they were last seen before clients had switched. It is apart
// from bucketRow, which only the background work may write.
type rulesRow struct {
	Hash string `json:"hash"`
}

func (s *Service) recordedRules(ctx context.Context, bucket string) (string, error) {
	row, err := getRow[rulesRow](ctx, s, rulesPrefix+bucket)
	if row == nil {
		return noRules, err
	}
	return row.Hash, err
}

// recordRules updates the rulesRow of a bucket, unless the job has changed.
func (s *Service) recordRules(ctx context.Context, src *source, j *job, bucket string) error {
	was, err := s.recordedRules(ctx, bucket)
	if err != nil {
		return err
	}
	hash, err := src.lifecycle(ctx, bucket)
	if err != nil || hash == was {
		return err
	}
	return s.putRow(ctx, j.Generation, rulesPrefix+bucket, &rulesRow{hash})
}

// recordAllRules is recordRules for all buckets. Where it fails, changes since the bucket's latest pass count as late.
func (s *Service) recordAllRules(ctx context.Context, src *source, j *job) {
	names, _ := j.selectBuckets(ctx, src)
	var reads errgroup.Group
	reads.SetLimit(headConcurrency)
	for _, name := range names {
		reads.Go(func() error { return s.recordRules(ctx, src, j, name) })
	}
	_ = reads.Wait() // see above
}

// followRules records a bucket's rules when a pass begins. The last pass gives the row the cutoff and the rules of the
// switch.
func (w *jobRunner) followRules(ctx context.Context, row *bucketRow) error {
	src, err := w.source(ctx)
	switch {
	case err != nil:
	case !w.job.Switched:
		err = w.recordRules(ctx, src, w.job, row.Name)
	case w.job.CutoffMS == 0: // clients have switched before format 4
		row.Lifecycle, err = src.lifecycle(ctx, row.Name)
	default:
		row.CutoffMS = w.job.CutoffMS
		row.Lifecycle, err = w.recordedRules(ctx, row.Name)
	}
	return err
}

// lateRules reports whether rules with this hash were set in the old store after clients had switched. An operator
// may have set them to empty that store.
func (row *bucketRow) lateRules(hash string) bool {
	return row.Lifecycle != "" && hash != noRules && hash != row.Lifecycle
}

// ownLifecycle returns the note on rules that would delete what their author did not mean.
func ownLifecycle(bucket string) settings.Item {
	return settings.Item{Kind: kindLifecycle, Name: bucket, Outcome: settings.Skipped,
		Why: "the bucket had objects in cairn before, or a client has changed its rules there: set the old store's rules yourself if you want them"}
}

// importLifecycle gives a bucket its lifecycle rules. The notes have counted them since the start.
func (w *jobRunner) importLifecycle(ctx context.Context, b *objects.Bucket) error {
	src, err := w.confirmedSource(ctx)
	if err != nil {
		return err
	}
	row, err := getRow[bucketRow](ctx, w.Service, bucketPrefix+b.Name)
	if err != nil {
		return err
	}
	if w.job.Finish.AcceptProblems {
		if why := whyInaccessible(src.checkAccessible(ctx, b.Name)); why != "" {
			return w.updateNotes(ctx, func(notes *Notes) error {
				notes.add(settings.Item{Kind: kindLifecycle, Name: b.Name, Outcome: settings.Skipped, Why: "it cannot be read, because " + why})
				return nil
			})
		}
	}
	hash, err := src.lifecycle(ctx, b.Name)
	if bucketGone(err) {
		return nil
	} else if err != nil {
		return err
	}
	return w.updateNotes(ctx, func(notes *Notes) error {
		switch {
		case b.Import.OwnLifecycle && b.Lifecycle == nil: // with rules in cairn, settings.Importer changes nothing either
			if hash != noRules {
				notes.add(ownLifecycle(b.Name))
			}
			return nil
		case row != nil && row.lateRules(hash) && !w.mergesLate():
			notes.add(settings.Item{Kind: kindLifecycle, Name: b.Name, Outcome: settings.Skipped, Why: whyLateRules})
			return nil
		}
		imported := notes.Imported
		notes.Imported = nil
		err := w.noteSettings(notes, func(c *settings.Importer) ([]settings.Item, error) { return c.Lifecycle(ctx, src.link, b.Name) })
		if notes.Imported = imported; bucketGone(err) {
			return nil
		}
		return err
	})
}
