package importer

import (
	"context"
	"fmt"
	"slices"

	"cairn/server/migration/settings"
)

const (
	// The rows with this prefix record users and settings as they were imported, in pages.
	recordedPrefix = rowPrefix + "carried/"
	usersPrefix    = recordedPrefix + "users/"
	itemsPerRow    = 40 // see problemsPerRow

	// unrecorded is the limit of a report that has no such rows to compare with.
	unrecorded = "Users and settings that were imported before data format 4 are not compared again: check them yourself."
)

func settingsPrefix(bucket string) string { return recordedPrefix + "buckets/" + bucket + "/" }

// recordedRow is a page of recorded items.
type recordedRow struct {
	Items []settings.Item `json:"items"`
}

func (s *Service) recordedItems(ctx context.Context, prefix string) (items []settings.Item, err error) {
	pages, err := listRows[recordedRow](ctx, s, prefix)
	for _, page := range pages {
		items = append(items, page.Items...)
	}
	return items, err
}

// recordItems remembers the items of a call of settings.Importer, so that compareSettings can tell changes in the old
// store from those in cairn.
func (w *jobRunner) recordItems(ctx context.Context, prefix string, items []settings.Item) error {
	earlier, err := w.recordedItems(ctx, prefix)
	for i := range items {
		items[i].Why = clip(items[i].Why)
	}
	now := settings.Record(earlier, items)
	for from := 0; from < len(now) && err == nil; from += itemsPerRow {
		page := now[from:min(from+itemsPerRow, len(now))]
		if from+len(page) > len(earlier) || !slices.Equal(page, earlier[from:from+len(page)]) {
			err = w.putRow(ctx, w.job.Generation, fmt.Sprintf("%s%06d", prefix, from/itemsPerRow), &recordedRow{page})
		}
	}
	return err
}

// importUsers imports the users, groups and policies that cairn does not have.
func (w *jobRunner) importUsers(ctx context.Context, src *source, notes *Notes) error {
	var items []settings.Item
	err := w.noteSettings(notes, func(c *settings.Importer) (_ []settings.Item, err error) {
		items, err = c.UsersAs(ctx, w.job.Creator, src.link, true)
		return items, err
	})
	if err != nil {
		return err
	}
	return w.recordItems(ctx, usersPrefix, items)
}

// compareSettings adds the users and settings to a report that have changed in the old store, but not in cairn. A
// permission that was revoked there would otherwise return with the switch. It also adds the permissions that cairn
// has had beyond those of the old store since before the import. It changes neither store.
func (s *Service) compareSettings(ctx context.Context, src *source, j *job, buckets []*bucketRow, report *Report) (err error) {
	compare := func(prefix, bucket string, find func(*settings.Importer, []settings.Item) ([]settings.Change, error)) error {
		recorded, err := s.recordedItems(ctx, prefix)
		if err != nil {
			return err
		}
		if len(recorded) == 0 {
			if !slices.Contains(report.Limits, unrecorded) {
				report.Limits = append(report.Limits, unrecorded)
			}
			return nil
		}
		return s.noteSettings(&report.Notes, func(c *settings.Importer) (items []settings.Item, err error) {
			changes, err := find(c, recorded)
			for _, change := range changes {
				if items = append(items, change.Item); !change.Advisory {
					report.Problems.add(Problem{Kind: ProblemSetting, Bucket: bucket, Why: fmt.Sprintf("%s %s: %s", change.Kind, change.Name, change.Why)})
				}
			}
			return items, err
		})
	}
	if j.Users {
		err = compare(usersPrefix, "", func(c *settings.Importer, recorded []settings.Item) ([]settings.Change, error) {
			return c.UserChanges(ctx, src.link, recorded)
		})
	}
	for i := 0; i < len(buckets) && err == nil; i++ {
		if b := buckets[i]; b.Skipped == "" {
			err = compare(settingsPrefix(b.Name), b.Name, func(c *settings.Importer, recorded []settings.Item) ([]settings.Change, error) {
				return c.BucketChanges(ctx, src.link, b.Name, recorded)
			})
		}
		if why := whyInaccessible(aboutBucket(buckets[i].Name, err)); why != "" {
			report.Problems.add(Problem{Kind: ProblemSetting, Bucket: buckets[i].Name, Why: "its settings cannot be compared, because " + why})
			err = nil
		}
		if bucketGone(err) { // the comparison of its objects reports that
			err = nil
		}
	}
	return err
}

// reportNotes returns the notes for a report: those of compareSettings, and all of the import. The status has room only
// for the first ones.
func (s *Service) reportNotes(ctx context.Context, changes Notes) (Notes, error) {
	notes, err := getRow[Notes](ctx, s, notesKey)
	if err != nil || notes == nil {
		return changes, err
	}
	recorded, err := s.recordedItems(ctx, recordedPrefix)
	if err != nil {
		return changes, err
	}
	named, changed := map[[2]string]bool{}, map[[2]string]bool{}
	for _, n := range notes.Others {
		named[[2]string{n.Kind, n.Name}] = true
	}
	for _, n := range changes.Others {
		changed[[2]string{n.Kind, n.Name}] = true
	}
	for _, it := range recorded {
		switch id := [2]string{it.Kind, clip(it.Name)}; {
		case it.Outcome != settings.Imported && !named[id] && notes.Omitted > 0:
			notes.Others = append(notes.Others, Note{Kind: it.Kind, Name: it.Name, Outcome: string(it.Outcome), Why: it.Why})
			notes.Omitted--
		case it.Outcome == settings.Imported && changed[id] && !named[id] && it.State != "":
			if notes.Imported[it.Kind] > 1 {
				notes.Imported[it.Kind]--
			} else {
				delete(notes.Imported, it.Kind)
			}
		}
	}
	notes.Others, notes.Omitted = append(changes.Others, notes.Others...), notes.Omitted+changes.Omitted
	return *notes, nil
}

// importQuota gives a bucket its quota. The notes have counted it since the start.
func (w *jobRunner) importQuota(ctx context.Context, bucket string) error {
	src, err := w.confirmedSource(ctx)
	if err != nil {
		return err
	}
	var found Notes
	var items []settings.Item
	err = w.noteSettings(&found, func(c *settings.Importer) (_ []settings.Item, err error) {
		items, err = c.Quota(ctx, src.link, bucket)
		return items, err
	})
	if err != nil || len(found.Others) == 0 {
		return err
	}
	return w.updateNotes(ctx, func(notes *Notes) error {
		notes.add(items...)
		return nil
	})
}
