package importer

import (
	"context"
	"net/http"
	"sync"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
)

// comparison is what a pass finds out about a bucket, or about one page of it.
type comparison struct {
	Verified
	problems Problems
	// unsettled means that the old store has changed since the last pass, so that another one may find fewer problems.
	unsettled bool
	last      *round // the last attempt to copy
}

func (c *comparison) addAll(o *comparison) {
	c.Verified.addAll(&o.Verified)
	c.problems.addAll(&o.problems)
	c.unsettled = c.unsettled || o.unsettled
}

// deleted handles a version that only cairn still has.
func (p *pass) deleted(ctx context.Context, found *comparison, key string, row *metapb.ObjectRow) error {
	problem := Problem{Kind: ProblemDeleted, Bucket: p.row.Name, Key: key, VersionID: row.Origin.VersionId, Why: "it was deleted in the old store, and cairn keeps its copy"}
	if rangestate.Remote(row) {
		found.NotCopied.add(int64(row.Size))
		problem.Kind, problem.Why = ProblemUnreadable, "it has disappeared from the old store before it was copied"
	} else if p.job.Finish.RemoveDeleted {
		err := p.forget(ctx, p.bucket, key, row, true)
		if !errs.Is(err, errs.ObjectLocked) {
			return err
		}
		problem.Why = "it was deleted in the old store, and a lock protects its copy in cairn"
	}
	found.problems.add(problem)
	return nil
}

// compare accounts for every entry of a page that has been merged.
func (p *pass) compare(ctx context.Context, m *merge, found *comparison) error {
	var mu sync.Mutex
	checks, checking := errgroup.WithContext(ctx)
	checks.SetLimit(headsAtOnce)
	for i := range m.page.entries {
		e, row := &m.page.entries[i], m.rows[i]
		count := func(one *comparison, kind, why string, err error) error {
			mu.Lock()
			defer mu.Unlock()
			if found.addAll(one); kind != "" {
				found.problems.add(e.problem(kind, p.row.Name, why))
			}
			return err
		}
		checks.Go(func() error {
			one := &comparison{}
			if row == nil {
				kind, why, err := p.compareNew(checking, e, m.results[i], one)
				return count(one, kind, why, err)
			}
			kind, why, err := p.compareKnown(checking, m.src, e, row, one)
			return count(one, kind, why, err)
		})
	}
	return checks.Wait()
}

// compareKnown accounts for an entry that has a row. It returns its problem, if there is one.
func (p *pass) compareKnown(ctx context.Context, src *source, e *entry, row *metapb.ObjectRow, found *comparison) (kind, why string, err error) {
	switch {
	case !e.same(row):
		return ProblemDiffers, "its size, date or ETag in the old store has changed since it was imported", nil
	case e.marker:
		found.Markers++
		return "", "", nil
	case rangestate.Remote(row):
		id := copyID{p.bucket.ID, storage.Key(e.key), row.Seq}
		found.NotCopied.add(e.size)
		found.unsettled = p.check.last.why[id] == nil && len(p.check.last.why) < failuresKept
		if kind, why = e.obstacle(src); kind == "" {
			kind, why = p.check.last.problemOf(id)
		}
		return kind, why, nil
	}
	if e.said == nil || outdated(row, e.said) {
		a, err := src.head(ctx, src.refOf(p.row.Name, e.key, row))
		switch {
		case hasStatus(err, http.StatusBadRequest) && row.Attributes.GetEncryption().GetMode() == metapb.Encryption_SSE_C: // only its client can read its metadata
		case err == nil && !a.is(row) && a.marked(): // a client has just replaced it in cairn
		case hasStatus(err, http.StatusNotFound), err == nil && !a.mayBe(row):
			found.unsettled = true
			kind, why = ProblemDiffers, whyChanging
		case temporary(err):
			return "", "", err
		case err != nil:
			kind, why = ProblemDiffers, "its tags and locks cannot be compared: "+explain(err)
		default:
			if err := p.describe(ctx, src, p.bucket, row, a); errs.Is(err, errs.InvalidRequest) {
				kind, why = ProblemDiffers, err.Error()
			} else if err != nil {
				return "", "", err
			}
		}
	}
	switch row.Origin.Proof {
	case metapb.Origin_MD5, metapb.Origin_CHECKSUM:
		found.ByHash.add(e.size)
	case metapb.Origin_WRONG_ETAG:
		found.WrongETag.add(e.size)
		return ProblemWrongETag, "its data does not match its ETag in the old store. cairn has the same data and the same ETag", nil
	default:
		found.ByLength.add(e.size)
	}
	return kind, why, nil
}

const whyChanging = "it keeps changing in the old store: a client still writes there"

// compareNew accounts for an entry without a row, by its range's result. It returns its problem, if there is one.
func (p *pass) compareNew(ctx context.Context, e *entry, res *metapb.RangeResult, found *comparison) (kind, why string, err error) {
	switch {
	case res == nil:
		kind, why = ProblemUnsupported, e.unfit()
	case !res.Ok:
		kind, why = ProblemDiffers, res.Detail
	case res.Imported == metapb.ImportOutcome_IMPORT_KNOWN:
		found.Changed++
		return "", "", nil
	case res.Imported == metapb.ImportOutcome_IMPORT_DOUBTFUL:
		return p.compareDoubtful(ctx, e, found)
	default:
		kind, why, found.unsettled = ProblemDiffers, whyChanging, true
	}
	if !e.marker {
		found.NotCopied.add(e.size)
	}
	return kind, why, nil
}

// compareDoubtful accounts for an entry that may be the copy of a write in cairn. That matters only if clients of the
// two stores see different states of its key.
func (p *pass) compareDoubtful(ctx context.Context, e *entry, found *comparison) (kind, why string, err error) {
	key := []byte(e.key)
	rows, _, err := p.cfg.Meta.Versions(ctx, p.bucket.ID, rangestate.Before(key), &metapb.VersionPos{Key: key}, 1)
	if err != nil {
		return "", "", err
	}
	// A tombstone counts as well: the old store gets no permanent deletes.
	if !e.latest || len(rows) == 0 || e.marker && rows[0].Row.DeleteMarker || !e.marker && (rows[0].Row.Etag == e.etag || rows[0].Row.RemovedMs != 0) {
		found.Changed++
		return "", "", nil
	}
	if behind, err := p.behind(ctx, e, rows[0].Row); behind || err != nil {
		found.Changed++
		return "", "", err
	}
	if e.marker {
		return ProblemDiffers, "the key was changed in both stores. The old store shows it as deleted, and cairn keeps it", nil
	}
	return ProblemDiffers, "the key was written in both stores, and cairn keeps its own version", nil
}

// behind reports whether the old store's latest version of a key comes before cairn's newest row: that is dated later,
// is still on its way there, or has arrived since the listing.
func (p *pass) behind(ctx context.Context, e *entry, newest *metapb.ObjectRow) (bool, error) {
	src, err := p.source(ctx)
	if err != nil || newest.ModifiedMs >= e.modifiedMS-src.skewMS.Load() {
		return true, err
	}
	row, err := p.Service.row(ctx, p.bucket, storage.Key(e.key), "")
	if err != nil || row.GetSeq() != newest.Seq || row.GetSync().GetStatus() == metapb.ReplicationStatus_PENDING || row.GetSync().GetStatus() == metapb.ReplicationStatus_FAILED {
		return true, err
	}
	a, err := src.head(ctx, ref{bucket: p.row.Name, key: e.key})
	if temporary(err) {
		return false, err
	}
	return err == nil && (e.marker || a.etag() != e.etag), nil
}
