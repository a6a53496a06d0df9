package importer

import (
	"context"
	"net/http"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Plan implements Operations.
func (s *Service) Plan(ctx context.Context, o Options, progress func(Count)) (*Plan, error) {
	src, names, err := s.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	defer src.link.Close()
	p := &Plan{Product: src.product, Buckets: []BucketPlan{}}
	if !o.NoUsers {
		err = s.noteSettings(&p.Notes, func(c *settings.Importer) ([]settings.Item, error) { return c.Users(ctx, src.link, false) })
	}
	for i := 0; i < len(names) && err == nil; i++ {
		err = s.planBucket(ctx, src, names[i], p, progress)
	}
	if err == nil {
		var included []string
		for _, b := range p.Buckets {
			included = append(included, b.Name)
		}
		p.LeftOut, err = src.leftOut(ctx, included, src.id != "")
	}
	if isSourceError(err) {
		err = explainOptions(err)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// noteSettings adds the items of a call of settings.Importer to notes.
func (s *Service) noteSettings(notes *Notes, call func(*settings.Importer) ([]settings.Item, error)) error {
	items, err := call(s.cfg.Settings())
	if err == nil {
		notes.add(items...)
	} else if errs.KindOf(err) == errs.Other {
		err = wrapSourceError(err)
	}
	return err
}

const whyPublic = "it is public in cairn, with a policy or ACL that the old store does not have: remove that in cairn, and repeat 'cairn import start --endpoint URL --access-key KEY --secret-key-file FILE'"

// wouldExpose reports whether beginning the import of a bucket could make private objects public. A problem in the
// report would come too late for that.
func (s *Service) wouldExpose(ctx context.Context, src *source, name string) (exposes bool, err error) {
	switch b, err := s.cfg.Objects.ImportedBucket(ctx, name); {
	case errs.Is(err, errs.NoSuchBucket), b.Import != nil:
		return false, nil
	case err != nil:
		return false, err
	}
	err = s.noteSettings(&Notes{}, func(c *settings.Importer) (_ []settings.Item, err error) {
		exposes, err = c.Exposes(ctx, src.link, name)
		return nil, err
	})
	return exposes, err
}

// noteBucketSettings is carry for the settings of a bucket. It returns their items, why cairn cannot have the bucket,
// or "", and whether the bucket has objects from before the import.
func (s *Service) noteBucketSettings(ctx context.Context, src *source, name string, apply bool, notes *Notes) (items []settings.Item, skipped string, used bool, err error) {
	b, err := s.cfg.Objects.ImportedBucket(ctx, name)
	if err != nil && !errs.Is(err, errs.NoSuchBucket) {
		return nil, "", false, err
	}
	if b.HistoryDays > 0 && b.Import == nil {
		why := "the bucket in cairn keeps history: turn it off for the import with 'cairn bucket history " + name + " --days 0 --now'"
		notes.add(settings.Item{Kind: settings.KindBucket, Name: name, Outcome: settings.Skipped, Why: why})
		return nil, why, false, nil
	}
	if b.Import == nil {
		err := src.checkAccessible(ctx, name)
		if why := whyInaccessible(err); why != "" {
			notes.add(settings.Item{Kind: settings.KindBucket, Name: name, Outcome: settings.Skipped, Why: why})
			return nil, why, false, nil
		} else if err != nil {
			return nil, "", false, err
		}
	}
	if exposes, err := s.wouldExpose(ctx, src, name); err != nil {
		return nil, "", false, err
	} else if exposes {
		notes.add(settings.Item{Kind: settings.KindBucket, Name: name, Outcome: settings.Skipped, Why: whyPublic})
		return nil, whyPublic, false, nil
	}
	err = s.noteSettings(notes, func(c *settings.Importer) (_ []settings.Item, err error) {
		items, err = c.Bucket(ctx, src.link, name, apply)
		for i := range items {
			switch it := &items[i]; {
			case i == 0 && it.Outcome == settings.Skipped:
				skipped = it.Why
			case i == 0 && it.Outcome == settings.Kept && b.Import != nil && !b.Import.OwnLifecycle: // the import has brought its objects
				it.Outcome, it.Why = settings.Imported, ""
			case i == 0:
				used = it.Outcome == settings.Kept
			case it.Kind == kindLifecycle && (used || b.Import.GetOwnLifecycle()) && it.Outcome != settings.Kept:
				*it = ownLifecycle(name)
			}
		}
		return items, err
	})
	return items, skipped, used, err
}

// planBucket adds a bucket to a plan.
func (s *Service) planBucket(ctx context.Context, src *source, name string, plan *Plan, progress func(Count)) error {
	items, skipped, _, err := s.noteBucketSettings(ctx, src, name, false, &plan.Notes)
	if skipped != "" {
		plan.Problems.add(Problem{Kind: ProblemUnsupported, Bucket: name, Why: skipped})
	}
	if err != nil || skipped != "" {
		return err
	}
	var uploads struct{ Upload []struct{ Key string } }
	if src.getXML(ctx, &site.Request{Bucket: name, Query: "max-uploads=1&uploads="}, &uploads) == nil && len(uploads.Upload) > 0 {
		plan.Notes.add(settings.Item{Kind: "multipart uploads", Name: name, Outcome: settings.Skipped, Why: "uploads that are in progress when their client switches must be started again"})
	}
	b, tried := BucketPlan{Name: name, Public: settings.MakesPublic(items)}, false
	for q := (query{bucket: name, max: pageMax, metadata: true}); ; {
		p, err := src.list(ctx, q)
		if err != nil {
			return err
		}
		for i := range p.entries {
			e := &p.entries[i]
			kind, why := e.listedProblem(src)
			if kind == "" && !e.marker && !tried { // a store may list what it does not return
				kind, why = src.tryRead(ctx, name, e)
				tried = true
			}
			if kind != "" {
				plan.Problems.add(e.problem(kind, name, why))
			}
			if e.marker {
				b.Markers++
			} else {
				b.add(e.size)
				plan.Total.add(e.size)
			}
		}
		if progress != nil {
			progress(plan.Total)
		}
		if p.next == nil {
			plan.Notes.add(settings.ExceededQuotas(items, b.Bytes)...)
			plan.Buckets = append(plan.Buckets, b)
			return nil
		}
		q.after = *p.next
	}
}

// tryRead returns the problem with reading a version's attributes as the copy does, if any.
func (src *source) tryRead(ctx context.Context, bucket string, e *entry) (kind, why string) {
	a, err := src.head(ctx, src.refOf(bucket, e.key, &metapb.ObjectRow{NullVersion: e.id == "", Origin: &metapb.Origin{VersionId: e.id}}))
	if err == nil {
		_, err = src.attributes(ctx, a)
	}
	switch {
	case err == nil, isTemporary(err):
		return "", ""
	case client.HasStatus(err, http.StatusBadRequest):
		return ProblemCustomerKey, whyCustomerKey
	}
	return ProblemUnreadable, "the plan has tried one object of this bucket, and cannot read it: " + ofOldStore(err)
}

const (
	whyCustomerKey = "it is encrypted with its client's key (SSE-C): read it through cairn before the import ends"
	whyArchived    = "it is archived: restore it in the old store before the import ends"
)

// listedProblem returns the problem that a listing shows about a version, if any.
func (e *entry) listedProblem(src *source) (kind, why string) {
	switch class := storage.StorageClass(e.class); {
	case e.whyUnsupported() != "":
		return ProblemUnsupported, e.whyUnsupported()
	case e.reported.GetEncryption().GetMode() == metapb.Encryption_SSE_C:
		return ProblemCustomerKey, whyCustomerKey
	case src.product != settings.MinIO && (class == storage.Glacier || class == storage.DeepArchive):
		return ProblemUnreadable, whyArchived
	}
	return "", ""
}
