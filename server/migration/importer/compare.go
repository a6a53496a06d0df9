package importer

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	compareTries = 6 // of a page, while an operator waits for the result

	whyChanging  = "it keeps changing in the old store: a client still writes there"
	whyLateRules = "its lifecycle rules were changed in the old store after clients had switched"
)

// Compare implements Operations.
func (s *Service) Compare(ctx context.Context, progress func(Count)) (*Report, error) {
	j, err := s.job(ctx)
	if err != nil {
		return nil, err
	}
	if j.Phase != Running && j.Phase != Blocked && j.Phase != Finishing {
		return nil, errs.Newf(errs.InvalidState, "import", "", "the import is %s, so the stores cannot be compared: see 'cairn import status'", j.Phase)
	}
	var before Count // of the buckets that are done
	report, err := s.compareAll(ctx, j, func(row *bucketRow) (*findings, error) {
		c := &comparison{s: s, job: j, row: row}
		c.retryStep = func(ctx context.Context, step func(context.Context) error) error {
			if progress != nil {
				progress(Count{before.Versions + c.found.listed.Versions, before.Bytes + c.found.listed.Bytes})
			}
			return retry.Do(ctx, retry.Backoff{Min: waitMin, Max: waitMax}, func(attempt int) (bool, error) {
				err := step(ctx)
				return (isTemporary(err) || errs.Is(err, errs.Unavailable)) && attempt < compareTries, err
			})
		}
		defer func() { before.addAll(c.found.listed) }()
		return c.run(ctx)
	})
	if isSourceError(err) {
		return nil, errs.New(errs.Unavailable, "import", "", "the stores cannot be compared: "+explain(err))
	} else if err != nil {
		return nil, err
	}
	report.Notes, err = s.reportNotes(ctx, report.Notes)
	return report, err
}

// compareAll returns the report on all buckets, each of which it passes to compare.
func (s *Service) compareAll(ctx context.Context, j *job, compare func(*bucketRow) (*findings, error)) (*Report, error) {
	src, err := s.confirmedSource(ctx)
	if err != nil {
		return nil, err
	}
	begun, others, err := s.newBuckets(ctx, src, j)
	if err != nil {
		return nil, err
	}
	counts, err := src.usage(ctx)
	if err != nil {
		return nil, err
	}
	report := &Report{Endpoint: j.Endpoint, Time: s.cfg.Now().UTC().Truncate(time.Second), Buckets: []BucketReport{}, Limits: limitsOf(j.Product)}
	if err := s.compareSettings(ctx, src, j, begun, report); err != nil {
		return nil, err
	}
	for _, name := range others {
		if j.Switched {
			report.Problems.add(Problem{Kind: ProblemLate, Bucket: name, Why: "the bucket was created in the old store after clients had switched"})
		} else {
			report.Problems.add(Problem{Kind: ProblemMissing, Bucket: name, Why: "the bucket has not been imported yet"})
		}
	}
	for _, row := range begun {
		if row.Skipped != "" {
			report.Problems.add(Problem{Kind: ProblemUnsupported, Bucket: row.Name, Why: row.Skipped})
			continue
		}
		found, err := compare(row)
		if why := whyInaccessible(aboutBucket(row.Name, err)); why != "" {
			found, err = s.uncompared(ctx, Problem{Kind: ProblemUnsupported, Bucket: row.Name, Why: "it cannot be compared, because " + why})
		} else if err == nil {
			others = append(others, row.Name)
			report.Buckets = append(report.Buckets, BucketReport{row.Name, found.Verified})
			counts.check(row.Name, found, cmp.Or(row.CutoffMS, j.CutoffMS), report)
		}
		if err != nil {
			return nil, err
		}
		report.Total.addAll(&found.Verified)
		report.Problems.addAll(&found.problems)
	}
	if limit := counts.limit(); limit != "" {
		report.Limits = append(report.Limits, limit)
	}
	proven, err := src.confirmIdentity(ctx)
	if err != nil {
		return nil, err
	}
	if !proven {
		report.Limits = append(report.Limits, noID)
	}
	report.LeftOut, err = src.leftOut(ctx, others, proven)
	return report, err
}

// findings is what a comparison finds out about a bucket, or about a part of it.
type findings struct {
	Verified
	problems Problems
	listed   Count // versions that the old store has, or has lost before their copy, without delete markers
	// As MinIO counts them: keys, and versions or delete markers. Both include what a read has found, or what
	// the old store may have counted before it was deleted.
	keys, entries int64
	// unsettled means that one of the stores has changed, so that another comparison may find fewer problems.
	unsettled bool
}

func (f *findings) addAll(o *findings) {
	f.Verified.addAll(&o.Verified)
	f.problems.addAll(&o.problems)
	f.listed.addAll(o.listed)
	f.keys, f.entries, f.unsettled = f.keys+o.keys, f.entries+o.entries, f.unsettled || o.unsettled
}

// countEntry counts an entry that the old store has, or had.
func (f *findings) countEntry(e *entry, exists bool) {
	if exists && !e.marker {
		f.listed.add(e.size)
	}
	if e.latest {
		f.keys++
	}
	f.entries++
}

// sharedFindings collects the findings of concurrent checks.
type sharedFindings struct {
	mu sync.Mutex
	findings
}

// count adds what check finds out about an entry, and the problem that it returns, if any.
func (t *sharedFindings) count(bucket string, e *entry, check func(*findings) (kind, why string, err error)) error {
	one := &findings{}
	kind, why, err := check(one)
	if kind != "" {
		one.problems.add(e.problem(kind, bucket, why))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addAll(one)
	return err
}

// comparison compares a bucket once.
type comparison struct {
	s   *Service
	job *job
	row *bucketRow
	// retryStep runs a step, and repeats it after errors that may end.
	retryStep func(context.Context, func(context.Context) error) error
	// copies is the last attempt to copy the versions; nil: the copy is still under way.
	copies *copyRound
	// repairs lets the comparison import the versions that the passes have missed, and do what the operator has asked for.
	// If it changes anything, its findings are unsettled. nil: it changes nothing.
	repairs *FinishOptions

	bucket      *objects.Bucket
	found       findings
	cross       crosscheck
	checkedTags atomic.Bool // see checkAccess
}

func (c *comparison) cutoffMS() int64 {
	if shared(c.bucket) {
		return c.job.CutoffMS
	}
	return cmp.Or(c.row.CutoffMS, c.job.CutoffMS)
}

// isBeforeSwitch reports whether an entry was certainly written before clients had switched.
func (c *comparison) isBeforeSwitch(src *source, e *entry) bool {
	return c.cutoffMS() != 0 && !src.isAfterCutoff(e, c.cutoffMS()-skewMinMS)
}

func (c *comparison) mergesLate() bool { return c.repairs != nil && c.repairs.MergeLate }

func (c *comparison) run(ctx context.Context) (*findings, error) {
	b, err := c.s.cfg.Objects.ImportedBucket(ctx, c.row.Name)
	if c.bucket = &b; err == nil && b.Import != nil {
		if err = c.compare(ctx); err == nil {
			return &c.found, nil
		}
	}
	if err != nil && !bucketGone(err) {
		return nil, err
	}
	const why = "the bucket was deleted in one of the stores, so they cannot be compared"
	return c.s.uncompared(ctx, Problem{Kind: ProblemDiffers, Bucket: c.row.Name, Why: why})
}

// uncompared returns the findings for a bucket that cannot be compared because of p.
func (s *Service) uncompared(ctx context.Context, p Problem) (*findings, error) {
	b, err := s.cfg.Objects.ImportedBucket(ctx, p.Bucket)
	if err != nil && !bucketGone(err) {
		return nil, err
	}
	left, err := s.countUncopied(ctx, 0)
	found := &findings{NotCopied: left[b.ID]}
	found.problems.add(p)
	return found, err
}

func (c *comparison) compare(ctx context.Context) error {
	for p := (&scan{s: c.s, bucket: c.bucket, at: &cursor{}, metadata: true}); !p.done; {
		if err := c.retryStep(ctx, func(ctx context.Context) error { return c.compareNext(ctx, p) }); err != nil {
			return err
		}
	}
	if err := c.crosscheck(ctx); err != nil {
		return err
	}
	return c.retryStep(ctx, func(ctx context.Context) error {
		src, err := c.s.source(ctx)
		if err != nil || c.bucket.Import.OwnLifecycle || c.job.Phase == Finishing && c.job.Finish.MergeLate {
			return err
		}
		hash, err := src.lifecycle(ctx, c.row.Name)
		if err == nil && c.row.lateRules(hash) {
			c.found.problems.add(Problem{Kind: ProblemLate, Bucket: c.row.Name, Why: whyLateRules})
		}
		return aboutBucket(c.row.Name, err)
	})
}

// prepare makes a merge a part of the comparison.
func (c *comparison) prepare(m *merge) *merge {
	m.checks, m.allowLoss = true, c.repairs != nil && c.repairs.AllowLoss
	m.admits = func(i int) bool {
		return c.mergesLate() || c.repairs != nil && c.isBeforeSwitch(m.src, &m.page.entries[i]) && !m.nullConflicts[i]
	}
	return m
}

// compareNext accounts for the next page of the listing, and for the rows that belong to it. After an error, nothing
// has been counted.
func (c *comparison) compareNext(ctx context.Context, p *scan) error {
	m, err := p.next(ctx)
	if err != nil {
		return err
	}
	t := &sharedFindings{}
	if c.found.ByHash.Versions+c.found.ByLength.Versions == 0 { // a page that has failed may have had the response
		c.checkedTags.Store(false)
	}
	c.prepare(m).unlisted = func(ctx context.Context, key string, row *metapb.ObjectRow, exists bool) error {
		e := entryOf(key, row)
		return t.count(c.row.Name, &e, func(found *findings) (kind, why string, err error) {
			if found.countEntry(&e, exists); !exists {
				return c.compareDeleted(ctx, m.src, key, row, found)
			}
			if !rangestate.Remote(row) { // otherwise, it is a problem anyway
				c.cross.addUnlisted(e)
			}
			return c.compareKnown(ctx, m.src, &e, row, found)
		})
	}
	m.writtenBack = func(ctx context.Context, key string, row *metapb.ObjectRow) error {
		e := &entry{key: key, id: normalizeVersionID(rangestate.IDOf(row).String())}
		return t.count(c.row.Name, e, func(found *findings) (kind, why string, err error) {
			return c.compareCopy(ctx, m.src, key, row, found)
		})
	}
	if err := p.merge(ctx, m); err != nil {
		return err
	}
	if len(m.page.entries) > 0 { // a listing with metadata needs no reads, so one for each page checks it
		m.page.entries[0].reported = nil
	}
	if err := c.checkEntries(ctx, m, t, func(int) bool { return true }); err != nil {
		return err
	}
	p.advance(m)
	return nil
}

// checkEntries checks some entries of a page that has been merged, and adds the results to the findings together with
// t.
func (c *comparison) checkEntries(ctx context.Context, m *merge, t *sharedFindings, wanted func(i int) bool) error {
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(headConcurrency)
	for i := range m.page.entries {
		e := &m.page.entries[i]
		if !wanted(i) {
			continue
		}
		checks.Go(func() error {
			return t.count(c.row.Name, e, func(found *findings) (kind, why string, err error) {
				if found.countEntry(e, true); m.rows[i] == nil {
					if kind, why, err = c.compareNew(ctx, m, i, found); kind != "" || err != nil {
						return kind, why, err
					}
					return c.compareEarlierCopy(ctx, m.src, e)
				}
				return c.compareKnown(ctx, m.src, e, m.rows[i], found)
			})
		})
	}
	if err := checks.Wait(); err != nil {
		return err
	}
	for i := range m.page.entries {
		if m.rows[i] == nil {
			c.cross.markAccounted(&m.page.entries[i])
		}
	}
	c.found.addAll(&t.findings)
	return nil
}

// compareDeleted accounts for a version that only cairn still has. It returns its problem, if there is one.
func (c *comparison) compareDeleted(ctx context.Context, src *source, key string, row *metapb.ObjectRow, found *findings) (kind, why string, err error) {
	switch {
	case rangestate.Remote(row):
		found.listed.add(int64(row.Size)) // the status subtracts what was not copied from this count
		found.NotCopied.add(int64(row.Size))
		return ProblemUnreadable, "it has disappeared from the old store before it was copied", nil
	case c.copies == nil || !c.job.Finish.RemoveDeleted:
		return ProblemDeleted, "it was deleted in the old store, and cairn keeps its copy", nil
	}
	if c.repairs != nil {
		if deleted, err := src.hasDeleted(ctx, c.row.Name, row); err != nil || !deleted {
			return ProblemDeleted, "the old store may have lost the bucket's data, so cairn keeps its copy: check that store, or delete the copy yourself", err
		}
	}
	// If this comparison removes the version below, the next one removes the marker.
	if needed, err := c.s.hidesDeleted(ctx, c.bucket, key, row); needed || err != nil {
		return ProblemDeleted, "this delete marker was removed in the old store, and cairn keeps it to hide a deleted version: delete that version in cairn", err
	}
	if c.repairs != nil {
		if err := c.s.removeImported(ctx, c.bucket, key, row, true); !errs.Is(err, errs.ObjectLocked) {
			found.unsettled = true
			return "", "", err
		}
	}
	return ProblemDeleted, "it was deleted in the old store, and a lock protects its copy in cairn", nil
}

// compareKnown accounts for an entry that has a row. It returns its problem, if there is one.
func (c *comparison) compareKnown(ctx context.Context, src *source, e *entry, row *metapb.ObjectRow, found *findings) (kind, why string, err error) {
	switch {
	case !e.same(row):
		return ProblemDiffers, "its size or ETag in the old store has changed since it was imported", nil
	case e.marker:
		found.Markers++
		return "", "", nil
	case rangestate.Remote(row):
		found.NotCopied.add(e.size)
		failure := row.Origin.Failure
		unknown := &metapb.CopyFailure{Kind: ProblemMissing, Why: "its data has not been copied yet"}
		if c.copies != nil {
			last := c.copies.failures[copyID{c.bucket.ID, storage.Key(e.key), row.Seq}]
			found.unsettled = last == nil && len(c.copies.failures) < failuresKept
			failure = cmp.Or(last, failure)
			unknown = &metapb.CopyFailure{Kind: ProblemUnreadable, Why: "it could not be copied"}
		}
		failure = cmp.Or(failure, unknown)
		kind, why = e.listedProblem(src)
		return cmp.Or(kind, failure.Kind), cmp.Or(why, failure.Why), nil
	}
	if e.reported == nil || propertiesOutdated(row, e.reported) || hasPropertyConflict(row, e.reported) {
		if kind, why, err = c.compareProperties(ctx, src, e, row, found); err != nil {
			return "", "", err
		}
	}
	if kind == "" {
		if kind, why, err = c.checkAccess(ctx, src, e, row); err != nil {
			return "", "", err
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

// compareProperties reads a version that has been copied, and compares its tags and locks.
func (c *comparison) compareProperties(ctx context.Context, src *source, e *entry, row *metapb.ObjectRow, found *findings) (kind, why string, err error) {
	var reported *metapb.Attributes
	a, err := src.head(ctx, src.refOf(c.row.Name, e.key, row))
	switch {
	case client.HasStatus(err, http.StatusBadRequest) && row.Attributes.GetEncryption().GetMode() == metapb.Encryption_SSE_C: // only its client can read its metadata
		return "", "", nil
	case err == nil && !a.matches(row) && a.marked(): // a client has just replaced it in cairn
		return "", "", nil
	case client.HasStatus(err, http.StatusNotFound), err == nil && !a.mayMatch(row):
		found.unsettled = true
		return ProblemDiffers, whyChanging, nil
	case err == nil:
		reported, err = src.attributes(ctx, a)
	}
	switch {
	case isTemporary(err):
		return "", "", err
	case err != nil:
		return ProblemDiffers, "its tags and locks cannot be compared: " + explain(err), nil
	case !propertiesOutdated(row, reported) && !hasPropertyConflict(row, reported):
		return "", "", nil
	}
	// A client may have changed them in cairn since the row was read.
	if row, err = c.s.version(ctx, c.bucket, storage.Key(e.key), row.Seq); err != nil || row.GetOrigin() == nil {
		return "", "", err
	}
	switch {
	case hasPropertyConflict(row, reported) && !(c.mergesLate() && propertiesOutdated(row, reported)):
		found.unsettled = true // the write-back may be between two changes
		return ProblemDiffers, "its tags or locks were changed in both stores, and each keeps its own: make them equal", nil
	case !propertiesOutdated(row, reported):
		return "", "", nil
	case shared(c.bucket):
		return ProblemMissing, "a change of its tags or locks has not been imported yet", nil
	case c.mergesLate():
		found.unsettled = true
		if err := c.s.amend(ctx, c.bucket, e.key, row, &metapb.AmendImportOp{Describe: reported}); !errs.Is(err, errs.InvalidRequest) {
			return "", "", err
		}
		fallthrough
	case c.copies != nil && c.job.Finish.MergeLate:
		return ProblemDiffers, "it has other locks in the old store, which cairn cannot apply: its COMPLIANCE retention is longer, or its bucket has no object lock", nil
	}
	return ProblemLate, "its tags or locks were changed in the old store after clients had switched", nil
}

// compareNew accounts for an entry without a row, by its range's result. It returns its problem, if there is one.
func (c *comparison) compareNew(ctx context.Context, m *merge, i int, found *findings) (kind, why string, err error) {
	e, res := &m.page.entries[i], m.results[i]
	replaced := res.GetImported() == metapb.ImportOutcome_IMPORT_REPLACED
	if replaced && !e.marker && m.src.isAfterCutoff(e, c.cutoffMS()) {
		writer, err := m.identifyWriter(ctx, e)
		if err != nil {
			return "", "", err
		}
		replaced = writer != metapb.ImportEntry_CLIENT
	}
	switch {
	case e.whyUnsupported() != "":
		kind, why = ProblemUnsupported, e.whyUnsupported()
	case replaced, res.GetImported() == metapb.ImportOutcome_IMPORT_KNOWN:
		found.Changed++
		return "", "", nil
	case !res.Ok:
		kind, why = ProblemDiffers, res.Detail
	case res.Imported == metapb.ImportOutcome_IMPORT_DOUBTFUL:
		return c.compareAmbiguous(ctx, m.src, e, found)
	case res.Imported != metapb.ImportOutcome_IMPORT_LACKING && res.Imported != metapb.ImportOutcome_IMPORT_REPLACED:
		kind, why, found.unsettled = ProblemDiffers, whyChanging, true
	case shared(c.bucket) && !m.src.isAfterCutoff(e, c.cutoffMS()):
		kind, why = ProblemMissing, "it has not been imported yet"
	case c.isBeforeSwitch(m.src, e) && !m.nullConflicts[i]:
		kind, why = ProblemMissing, "the old store has left it out of an earlier listing: finishing the import copies it"
	case e.marker:
		kind, why = ProblemLate, "a client or a lifecycle rule has added this delete marker in the old store after clients had switched"
	default:
		kind, why = ProblemLate, fmt.Sprintf("it was written to the old store after clients had switched (%s)", time.UnixMilli(e.modifiedMS).UTC().Format(time.RFC3339))
	}
	if !e.marker && kind != ProblemLate { // a late version is no part of the import
		found.NotCopied.add(e.size)
	}
	return kind, why, nil
}
