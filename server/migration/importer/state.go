package importer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/migration/settings"
	"cairn/storage/base/errs"
)

const (
	rowPrefix     = "import/"
	jobKey        = rowPrefix + "job"
	progressKey   = rowPrefix + "progress"
	notesKey      = rowPrefix + "notes"
	reportKey     = rowPrefix + "report"
	problemPrefix = rowPrefix + "problems/"
	rulesPrefix   = rowPrefix + "rules/"
	bucketPrefix  = rowPrefix + "buckets/"

	// These keep rows below sysstate.IdentityValueBytes, even if every byte of a key is escaped.
	problemsPerRow = 25
	notesMax       = 200
	whyBytesMax    = 500
	namesMax       = 2000 // buckets that an operator can name
)

// job is an import as the operator has asked for it.
type job struct {
	// Generation counts the changes of the job. The background work starts over after each, and writes nothing for an
	// earlier turn.
	Generation int64         `json:"turn"`
	Phase      Phase         `json:"phase"`
	Endpoint   string        `json:"endpoint"`
	Product    string        `json:"product"`
	Buckets    []string      `json:"buckets,omitempty"`
	Users      bool          `json:"users,omitempty"`
	WriteBack  bool          `json:"write_back,omitempty"`
	Switched   bool          `json:"switched,omitempty"`
	Finish     FinishOptions `json:"finish"`
	Verified   bool          `json:"verified,omitempty"` // the report is final, and the buckets are being released
	Started    time.Time     `json:"started"`
	Ended      time.Time     `json:"ended,omitzero"`
	// StartedMS is the range time of the start; 0: it is not known.
	StartedMS int64 `json:"started_ms,omitempty"`
	// CutoffMS is the range time after which writes to the old store are late; 0: there is none yet.
	CutoffMS int64 `json:"cutoff_ms,omitempty"`
	// StoreID identifies the old store at any address; "": it has shown no ID.
	StoreID string `json:"store_id,omitempty"`
	// Store is the number that marks the old store's versions in cairn (rangestate.FromOldStore).
	Store uint64 `json:"store,omitempty"`
	// Unsent is how many new writes the old store lacked when the import was canceled.
	Unsent int64 `json:"unsent,omitempty"`
	// Creator is Options.Creator of the last start.
	Creator string `json:"creator,omitempty"`
	// RetryMS is the range time of the last start or finish. After these commands, all failed copies get another attempt.
	RetryMS int64 `json:"retry_ms,omitempty"`
}

// lacks reports whether an import of these buckets, or of all if there are none, includes more than the job.
func (j *job) lacks(buckets []string) bool {
	isNew := func(name string) bool { return !slices.Contains(j.Buckets, name) }
	return len(j.Buckets) > 0 && (len(buckets) == 0 || slices.ContainsFunc(buckets, isNew))
}

// switchOver records that all clients have switched at a range time. Their last writes may be dated a little later,
// because the old store's clock is not known exactly. The cutoff is a whole second, because some listings have no finer
// dates.
func (j *job) switchOver(nowMS int64) {
	if !j.Switched {
		j.Switched, j.CutoffMS = true, (nowMS+skewMinMS+999)/1000*1000
	}
}

// progress is what only the background work knows.
type progress struct {
	Doing          string    `json:"doing,omitempty"`
	Error          string    `json:"error,omitempty"`
	ErrorSince     time.Time `json:"error_since,omitzero"`
	Failed         int64     `json:"failed,omitempty"`
	FirstFailure   string    `json:"first_failure,omitempty"`
	PerSecond      float64   `json:"per_second,omitempty"`
	BytesPerSecond float64   `json:"bytes_per_second,omitempty"`
}

// bucketRow is the progress with one bucket of the old store.
type bucketRow struct {
	Name     string    `json:"name"`
	Skipped  string    `json:"skipped,omitempty"` // why cairn cannot have the bucket
	Listed   Count     `json:"listed"`            // by the last complete pass
	Pass     *cursor   `json:"pass,omitempty"`    // nil: none is under way
	Verified *Verified `json:"verified,omitempty"`
	// CutoffMS is that of the job when the bucket had its last pass. Adding buckets gives the job a new one.
	CutoffMS int64 `json:"cutoff_ms,omitempty"`
	// Lifecycle is a hash of the old store's lifecycle rules at that cutoff; "": it is not known.
	Lifecycle string `json:"lifecycle,omitempty"`
}

// cursor is the progress of a pass.
type cursor struct {
	Final bool     `json:"final,omitempty"` // it began after all clients had switched
	After position `json:"after"`
	Key   string   `json:"key,omitempty"` // with Seq: the same position among the rows
	Seq   uint64   `json:"seq,omitempty"` // 0: after all versions of Key
	Count Count    `json:"count"`
}

func (c *Count) add(bytes int64) { c.Versions, c.Bytes = c.Versions+1, c.Bytes+bytes }

func (c *Count) addAll(o Count) { c.Versions, c.Bytes = c.Versions+o.Versions, c.Bytes+o.Bytes }

func (c *Count) atLeast(o Count) Count {
	return Count{max(c.Versions, o.Versions), max(c.Bytes, o.Bytes)}
}

func (v *Verified) addAll(o *Verified) {
	v.ByHash.addAll(o.ByHash)
	v.ByLength.addAll(o.ByLength)
	v.WrongETag.addAll(o.WrongETag)
	v.NotCopied.addAll(o.NotCopied)
	v.Markers, v.Changed = v.Markers+o.Markers, v.Changed+o.Changed
}

func clip(why string) string {
	if len(why) <= whyBytesMax {
		return why
	}
	return string([]rune(why[:whyBytesMax])) + "..."
}

func (p *Problems) add(one Problem) {
	if p.ByKind == nil {
		p.ByKind = map[string]int64{}
	}
	if p.ByKind[one.Kind]++; len(p.First) < ProblemsMax {
		one.Key, one.VersionID, one.Why = one.Key[:min(len(one.Key), 1024)], clip(one.VersionID), clip(one.Why)
		p.First = append(p.First, one)
	}
}

func (p *Problems) addAll(o *Problems) {
	for kind, n := range o.ByKind {
		if p.ByKind == nil {
			p.ByKind = map[string]int64{}
		}
		p.ByKind[kind] += n
	}
	p.First = append(p.First, o.First[:min(len(o.First), ProblemsMax-len(p.First))]...)
}

func (p *Problems) count() (n int64) {
	for _, of := range p.ByKind {
		n += of
	}
	return n
}

func (n *Notes) add(items ...settings.Item) {
	for _, it := range items {
		note := Note{Kind: it.Kind, Name: clip(it.Name), Outcome: string(it.Outcome), Why: clip(it.Why)}
		switch {
		case it.Outcome == settings.Imported:
			if n.Imported == nil {
				n.Imported = map[string]int{}
			}
			n.Imported[it.Kind]++
		case slices.Contains(n.Others, note):
		case len(n.Others) < notesMax:
			n.Others = append(n.Others, note)
		default:
			n.Omitted++
		}
	}
}

func noImport() error {
	return errs.New(errs.NotFound, "import", "", "no import was started: see 'cairn import plan --help'")
}

// getRow reads a row into a new value. It returns nil if there is none.
func getRow[T any](ctx context.Context, s *Service, key string) (row *T, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) (err error) {
		row, err = rows.Get[T](rows.New(sys, "import"), key)
		return err
	})
	return row, err
}

// listRows reads the rows with a prefix, in the order of their keys.
func listRows[T any](ctx context.Context, s *Service, prefix string) (out []*T, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) error {
		out = nil
		for after, more := "", true; more; {
			var page []sysstate.Identity
			if page, more, err = sys.IdentityPage(prefix, after, sysstate.IdentityKeysMax); err != nil {
				return err
			}
			for _, id := range page {
				row := new(T)
				if err := rows.Decode("import", id.Key, id.Row.Value, row); err != nil {
					return err
				}
				out, after = append(out, row), id.Key
			}
		}
		return nil
	})
	return out, err
}

// job returns the running import, or the last one. NotFound: there was none.
func (s *Service) job(ctx context.Context) (*job, error) {
	j, err := getRow[job](ctx, s, jobKey)
	if err == nil && j == nil {
		err = noImport()
	}
	return j, err
}

// changeJob applies change to the job, which is empty if there was none. If it returns false, nothing is written.
func (s *Service) changeJob(ctx context.Context, change func(*job) (bool, error)) error {
	defer signal(s.poke)
	return rows.Change(ctx, s.cfg.Meta, "import", func(t *rows.Tx) error {
		j, err := rows.GetOrNew[job](t, jobKey)
		if err != nil {
			return err
		}
		if changed, err := change(j); err != nil || !changed {
			return err
		}
		j.Generation++
		return t.Put(jobKey, j)
	})
}

// errJobChanged ends the work on a job that has changed.
func errJobChanged() error { return errs.New(errs.Closed, "import", "", "the import has changed") }

// putRow writes a row, or removes it if value is nil, unless the job has changed since turn.
func (s *Service) putRow(ctx context.Context, generation int64, key string, value any) error {
	return rows.Change(ctx, s.cfg.Meta, "import", func(t *rows.Tx) error {
		switch j, err := rows.GetOrNew[job](t, jobKey); {
		case err != nil:
			return err
		case j.Generation != generation:
			return errJobChanged()
		case value == nil:
			return t.Remove(key)
		}
		return t.Put(key, value)
	})
}

// clearRows removes the rows with a prefix, except the job and the records of rehearsals.
func (s *Service) clearRows(ctx context.Context, generation int64, prefix string) error {
	for after, more := "", true; more; {
		var page []sysstate.Identity
		err := s.cfg.Meta.Configuration(ctx, func(sys sysstate.Reader) (err error) {
			page, more, err = sys.IdentityPage(prefix, after, sysstate.IdentityKeysMax)
			return err
		})
		for i := 0; i < len(page) && err == nil; i++ {
			after = page[i].Key
			if after != jobKey && !strings.HasPrefix(after, rehearsalPrefix) {
				err = s.putRow(ctx, generation, after, nil)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// putReport replaces the report. Its buckets are in their own rows.
func (s *Service) putReport(ctx context.Context, generation int64, r Report) error {
	if err := s.putRow(ctx, generation, reportKey, nil); err != nil {
		return err
	}
	if err := s.clearRows(ctx, generation, problemPrefix); err != nil {
		return err
	}
	for n := 0; n*problemsPerRow < len(r.Problems.First); n++ {
		page := Problems{First: r.Problems.First[n*problemsPerRow : min((n+1)*problemsPerRow, len(r.Problems.First))]}
		if err := s.putRow(ctx, generation, fmt.Sprintf("%s%03d", problemPrefix, n), &page); err != nil {
			return err
		}
	}
	r.Problems.First, r.Buckets = nil, nil
	return s.putRow(ctx, generation, reportKey, &r)
}
