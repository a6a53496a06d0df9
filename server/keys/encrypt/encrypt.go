// Package encrypt is the worker that encrypts existing objects with SSE-S3, in buckets for which
// that was requested.
//
// The request is part of the bucket's configuration, and the row of an object says whether it is
// encrypted. So there is no list of work that could be lost. The leader of a range reads its rows,
// and starts over after an interruption. Each version is rewritten (package rewrite), and one
// command replaces its row if nothing has changed in the meantime. The parts of a multipart object
// are rewritten one by one, and at the end, the version says that it is encrypted. Readers follow
// the rows and notice nothing.
package encrypt

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/chunkio/pins"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Bucket is a bucket whose existing objects are to be encrypted.
type Bucket struct {
	ID   storage.BucketID
	Name string
	// NoDefault means that it does not encrypt new objects. A change begins another scan.
	NoDefault bool
}

// Meta is the part of the metadata plane that the worker uses: StoreMeta. See lifecycle.Meta.
type Meta interface {
	Ranges() []topology.GroupID
	Config(ctx context.Context) (uint64, error)
	// ToEncrypt returns the buckets whose existing objects are to be encrypted.
	ToEncrypt(ctx context.Context) ([]Bucket, error)
	Scan(ctx context.Context, g topology.GroupID, b storage.BucketID, after *rangestate.LifecyclePos, limit int,
		begin func(timeMS int64), row func(*rangestate.LifecycleRow) (more bool)) (next *rangestate.LifecyclePos, err error)
	Version(ctx context.Context, b storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error)
	Parts(ctx context.Context, b storage.BucketID, key storage.Key, row *metapb.ObjectRow, after, limit int) ([]*metapb.PartRow, error)
	Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error
	Garbage(ctx context.Context, g topology.GroupID) (Garbage, error)
}

// Keys is the part of objects.Store that the worker uses.
type Keys interface {
	Encrypting(ctx context.Context, h *objects.Held) (to *compress.Plane, seal *metapb.Seal, inline []byte, err error)
}

// Cluster is the part of controller.Controller that the worker uses, see lifecycle.Cluster.
type Cluster interface {
	Topology() *topology.Topology
	InSession() bool
}

// Config configures a Worker. All fields except Logger and the numbers are required.
type Config struct {
	Meta    Meta
	Keys    Keys
	Plane   rewrite.Plane
	Pins    *pins.Registry
	Cluster Cluster
	BirthMS func() int64
	Logger  *slog.Logger

	Parallel int           // versions encrypted at the same time; default 8
	PageRows int           // rows read in one step; default 5000
	Again    time.Duration // until a bucket is scanned again in which something could not be encrypted; default 1 min
	Daily    time.Duration // until all buckets are scanned again: uploads that began earlier may have ended in the meantime; default 24 h
}

// Worker encrypts existing objects. Status and Left are safe for concurrent use, Step is not.
type Worker struct {
	cfg      Config
	rewriter rewrite.Rewriter
	config   uint64
	known    bool
	led      []topology.GroupID
	reach    topology.BoundsTracker
	buckets  []Bucket
	walks    []*walk
	erasing  []*erasure // one for each bucket and range whose scan has ended
	again    time.Time  // zero: not needed
	mu       sync.Mutex
	status   map[storage.BucketID]*Status
}

// Status is the work done in a bucket since the start of the process, in the ranges led by this node.
type Status struct {
	Bucket  string
	Done    int64  // versions encrypted
	Bytes   int64  // of these versions
	Failed  int64  // versions that the latest scan could not encrypt
	Why     string // the latest reason
	Walking bool   // the scan has not ended and may find more
	Uploads int64  // unencrypted multipart uploads that the latest scan has found
	Erasing bool   // the drives may still have the old shards

	Ranges []topology.GroupID // that these figures cover
	began  time.Time          // of the latest scan
	took   time.Duration
}

// walk is a scan of a bucket's rows in a range.
type walk struct {
	group  topology.GroupID
	bucket Bucket
	after  *rangestate.LifecyclePos

	uploads int64 // unencrypted ones so far
	failed  int64 // versions so far
}

// New returns a worker.
func New(cfg Config) *Worker {
	cfg.Parallel, cfg.PageRows = cmp.Or(cfg.Parallel, 8), cmp.Or(cfg.PageRows, 5000)
	cfg.Again, cfg.Daily = cmp.Or(cfg.Again, time.Minute), cmp.Or(cfg.Daily, 24*time.Hour)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Worker{
		cfg: cfg, status: map[storage.BucketID]*Status{},
		rewriter: rewrite.Rewriter{Plane: cfg.Plane, Propose: cfg.Meta.Rewrite, BirthMS: cfg.BirthMS, Topology: cfg.Cluster.Topology},
	}
}

// Name returns the name of the worker.
func (w *Worker) Name() string { return "encrypt" }

// Left returns false: the amount is unknown until the scan has ended.
func (w *Worker) Left() (int64, bool) { return 0, false }

// Status returns the status of every bucket whose objects are to be encrypted, sorted by name.
func (w *Worker) Status() (out []Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.status {
		out = append(out, *s)
	}
	slices.SortFunc(out, func(a, b Status) int { return cmp.Compare(a.Bucket, b.Bucket) })
	return out
}

// Step encrypts the versions of one page of rows and returns their number.
func (w *Worker) Step(ctx context.Context) (done int64, more bool, err error) {
	if err := w.plan(ctx); err != nil {
		return 0, false, err
	}
	if len(w.walks) == 0 {
		return 0, false, w.followErasures(ctx)
	}
	at := w.walks[0]
	found, uploads, next, err := w.look(ctx, at)
	if k := errs.KindOf(err); err != nil && (k == errs.NotLeader || k == errs.WrongRange) {
		// The scan has not ended. The next plan drops it if another node leads the range. Otherwise, it begins again.
		w.walks = append(w.walks[1:], &walk{group: at.group, bucket: at.bucket})
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	done = w.encryptAll(ctx, at, found)
	if err := ctx.Err(); err != nil {
		return done, false, err
	}
	if at.after, at.uploads = next, at.uploads+uploads; next == nil {
		w.walks = w.walks[1:]
		w.ended(at)
	}
	return done, len(w.walks) > 0, nil
}

// plan starts the scans that are due: of ranges that are newly led here, of buckets that are newly to be encrypted, and
// of all buckets from time to time.
func (w *Worker) plan(ctx context.Context) error {
	led := w.cfg.Meta.Ranges()
	slices.Sort(led)
	config, err := w.cfg.Meta.Config(ctx) // read before the buckets, so that the next call sees a change between the two
	if err != nil {
		return err
	}
	w.led = w.reach.Unchanged(w.cfg.Cluster.Topology(), w.led)
	over := !w.again.IsZero() && !time.Now().Before(w.again)
	if w.known && config == w.config && slices.Equal(led, w.led) && !over {
		return nil
	}
	buckets, err := w.cfg.Meta.ToEncrypt(ctx)
	if err != nil {
		return err
	}
	w.erasing = slices.DeleteFunc(w.erasing, func(e *erasure) bool {
		return !slices.Contains(led, e.group) || !slices.Contains(buckets, e.bucket)
	})
	was := func(g topology.GroupID, b Bucket) bool {
		return slices.Contains(w.led, g) && slices.Contains(w.buckets, b)
	}
	w.walks = slices.DeleteFunc(w.walks, func(a *walk) bool { return !slices.Contains(led, a.group) || !slices.Contains(buckets, a.bucket) })
	for _, b := range buckets {
		for _, g := range led {
			here := func(a *walk) bool { return a.group == g && a.bucket == b }
			if (over || !was(g, b)) && !slices.ContainsFunc(w.walks, here) {
				w.walks = append(w.walks, &walk{group: g, bucket: b})
			}
		}
	}
	w.config, w.known, w.led, w.buckets = config, true, led, buckets
	w.again = time.Time{}
	if len(buckets) > 0 {
		w.again = time.Now().Add(w.cfg.Daily)
	}
	w.begin()
	return nil
}

// begin updates the status with the buckets that are being scanned.
func (w *Worker) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.status {
		if !slices.ContainsFunc(w.buckets, func(b Bucket) bool { return b.ID == id }) {
			delete(w.status, id)
		}
	}
	for _, b := range w.buckets {
		s := w.status[b.ID]
		if s == nil {
			s = &Status{Bucket: b.Name}
			w.status[b.ID] = s
		}
		walking := w.walksIn(b)
		if walking && !s.Walking {
			s.began = time.Now()
		}
		w.countFailed(b)
		s.Walking, s.Ranges, s.Uploads = walking, slices.Clone(w.led), w.uploadsIn(b)
		w.scheduleRetry(s)
	}
}

// countFailed sums up the latest scan of each range, so that the scan of one range hides nothing in another.
func (w *Worker) countFailed(b Bucket) {
	latest := map[topology.GroupID]int64{}
	for _, e := range w.erasing {
		if e.bucket == b {
			latest[e.group] = e.failed
		}
	}
	for _, a := range w.walks {
		if a.bucket == b {
			latest[a.group] = a.failed
		}
	}
	s := w.status[b.ID]
	s.Failed = 0
	for _, n := range latest {
		s.Failed += n
	}
	if s.Failed == 0 {
		s.Why = ""
	}
}

func (w *Worker) walksIn(b Bucket) bool {
	return slices.ContainsFunc(w.walks, func(a *walk) bool { return a.bucket == b })
}

// ended records that a scan has ended.
func (w *Worker) ended(at *walk) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.status[at.bucket.ID]
	w.erasing = slices.DeleteFunc(w.erasing, func(e *erasure) bool { return e.group == at.group && e.bucket == at.bucket })
	w.erasing = append(w.erasing, &erasure{walk: at})
	w.countFailed(at.bucket)
	if s.Erasing, s.Uploads = true, w.uploadsIn(at.bucket); w.walksIn(at.bucket) {
		return
	}
	s.Walking, s.took = false, time.Since(s.began)
	w.scheduleRetry(s)
}

// scansPerPause limits the share of time for scans that only wait for uploads, which clients may have abandoned.
const scansPerPause = 20

// scheduleRetry brings the next scan forward if the last one has left something.
func (w *Worker) scheduleRetry(s *Status) {
	pause := w.cfg.Again
	switch {
	case s.Walking || (s.Failed == 0 && s.Uploads == 0):
		return
	case s.Failed == 0:
		pause = max(pause, scansPerPause*s.took)
	}
	if next := time.Now().Add(pause); w.again.IsZero() || next.Before(w.again) {
		w.again = next
	}
}

// version is a version that is not encrypted.
type version struct {
	key   storage.Key
	seq   storage.Seq
	write storage.WriteID
}

// foundMax limits the versions that one step encrypts.
const foundMax = 256

// look finds versions that are not encrypted, and counts such uploads.
func (w *Worker) look(ctx context.Context, at *walk) (found []version, uploads int64, next *rangestate.LifecyclePos, err error) {
	after := at.after
	if after == nil {
		after = &rangestate.LifecyclePos{}
	}
	begin := func(int64) { found, uploads = nil, 0 }
	next, err = w.cfg.Meta.Scan(ctx, at.group, at.bucket.ID, after, w.cfg.PageRows, begin, func(row *rangestate.LifecycleRow) bool {
		if row.Upload != nil && row.Upload.GetAttributes().GetEncryption() == nil {
			uploads++
		}
		o := row.Object
		if o == nil || o.DeleteMarker || o.GetAttributes().GetEncryption() != nil {
			return true
		}
		v := version{key: storage.Key(row.Key), seq: storage.Seq(o.Seq)}
		copy(v.write[:], o.WriteId)
		found = append(found, v)
		return len(found) < foundMax
	})
	return found, uploads, next, err
}

// encryptAll encrypts versions, several at the same time, and returns the number of encrypted ones.
func (w *Worker) encryptAll(ctx context.Context, at *walk, found []version) (done int64) {
	places := make(chan struct{}, w.cfg.Parallel)
	var wg sync.WaitGroup
	for i := range found {
		places <- struct{}{}
		wg.Go(func() {
			defer func() { <-places }()
			v := &found[i]
			bytes, ok, err := w.encrypt(ctx, at.bucket, v)
			if ctx.Err() != nil {
				return
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			s := w.status[at.bucket.ID]
			switch {
			case err != nil:
				at.failed, s.Failed, s.Why = at.failed+1, s.Failed+1, err.Error()
				worker.Fail(ctx, err)
				w.cfg.Logger.Warn("failed to encrypt existing object, will retry", "bucket", at.bucket.Name, "key", string(v.key), "seq", v.seq, "err", err)
			case ok:
				done++
				s.Done, s.Bytes = s.Done+1, s.Bytes+bytes
			}
		})
	}
	wg.Wait()
	return done
}

// changesMax is how often cairn tries to encrypt a version that others change at the same time.
const changesMax = 3

// encrypt encrypts a version. If it returns ok=false without an error, there is nothing left to do for the version.
func (w *Worker) encrypt(ctx context.Context, b Bucket, v *version) (bytes int64, ok bool, err error) {
	for range changesMax {
		var changed bool
		if bytes, changed, err = w.try(ctx, b, v); err != nil || !changed {
			return bytes, err == nil && bytes >= 0, err
		}
	}
	return 0, false, errs.New(errs.Conflict, "encrypt", string(v.key), "it is changed again and again")
}

// try makes one attempt. bytes is -1 if there is nothing to do. The read is registered before the metadata is read,
// like a client's (design rule 17).
func (w *Worker) try(ctx context.Context, b Bucket, v *version) (bytes int64, changed bool, err error) {
	pin := w.cfg.Pins.Begin()
	defer pin.Release()
	if !w.cfg.Cluster.InSession() {
		return 0, false, errs.New(errs.Unavailable, "encrypt", b.Name, "this node is cut off from the cluster")
	}
	row, err := w.cfg.Meta.Version(ctx, b.ID, v.key, v.seq)
	if err != nil {
		return 0, false, err
	}
	if row == nil || storage.WriteID(row.WriteId) != v.write || row.GetAttributes().GetEncryption() != nil || rangestate.Remote(row) { // an import encrypts what it copies
		return -1, false, nil
	}
	pin.Hold(v.write)
	j := &job{w: w, bucket: b, key: v.key, class: placement.ClassOfRow(row.GetAttributes(), row.GetTiering()), wrap: pin.Writer}
	op := &metapb.RewriteDataOp{
		Bucket: uint64(b.ID), Key: []byte(v.key), VersionSeq: uint64(v.seq), WriteId: row.WriteId, Encryption: &metapb.Encryption{Mode: metapb.Encryption_SSE_S3},
	}
	if row.GetData().GetUploadSeq() != 0 {
		if changed, err = j.parts(ctx, row); err != nil || changed {
			return 0, changed, err
		}
		op.Data, op.Generation = row.Data, row.Data.Generation
		err = w.cfg.Meta.Rewrite(ctx, op)
		if errs.Is(err, errs.Conflict) {
			return 0, true, nil
		}
		return int64(row.Size), false, err
	}
	changed, err = j.rewrite(ctx, op, row.Data, crypt.KeyBinding{Owner: storage.Owner{Bucket: b.ID, Key: v.key, Write: v.write}, Size: int64(row.Size)})
	return int64(row.Size), changed, err
}

// job is the encryption of one version.
type job struct {
	w      *Worker
	bucket Bucket
	key    storage.Key
	class  storage.StorageClass      // whose placement groups the version uses
	wrap   func(io.Writer) io.Writer // ends a read that was aborted
}

// partsPage is how many parts are read in one step.
const partsPage = 16

// parts encrypts those parts of a multipart version that are not encrypted yet.
func (j *job) parts(ctx context.Context, row *metapb.ObjectRow) (changed bool, err error) {
	for after := 0; ; {
		parts, err := j.w.cfg.Meta.Parts(ctx, j.bucket.ID, j.key, row, after, partsPage)
		if errs.Is(err, errs.NotFound) {
			return true, nil
		}
		if err != nil || len(parts) == 0 {
			return false, err
		}
		for _, p := range parts {
			after = int(p.Number)
			if p.Size == 0 || p.GetData().GetSeal() != nil {
				continue
			}
			op := &metapb.RewriteDataOp{Bucket: uint64(j.bucket.ID), Key: []byte(j.key), UploadSeq: row.Data.UploadSeq, Part: p.Number, WriteId: p.WriteId}
			at := crypt.KeyBinding{Owner: storage.Owner{Bucket: j.bucket.ID, Key: j.key, Write: storage.WriteID(p.WriteId)}, Part: p.Number, Size: int64(p.Size)}
			if changed, err := j.rewrite(ctx, op, p.Data, at); err != nil || changed {
				return changed, err
			}
		}
	}
}

// rewrite stores data again, encrypted, in the same storage class and tier.
func (j *job) rewrite(ctx context.Context, op *metapb.RewriteDataOp, data *metapb.Data, at crypt.KeyBinding) (changed bool, err error) {
	if got := rewrite.SizeOf(data); got != uint64(at.Size) {
		return false, errs.Newf(errs.Corrupt, "encrypt", string(j.key), "the row names %d of %d bytes", got, at.Size)
	}
	r := &rewrite.Job{Owner: at.Owner, Class: j.class, Data: data, Op: op, Moves: func(*metapb.ChunkRef) bool { return true }, Wrap: j.wrap}
	if at.Size > 0 {
		to, seal, inline, err := j.w.cfg.Keys.Encrypting(ctx, &objects.Held{Bucket: j.bucket.ID, BucketName: j.bucket.Name, Data: data, Binding: at})
		if err != nil {
			return false, err
		}
		r.To, r.Seal, r.Inline = to, seal, inline
	}
	if chunks := data.GetChunks(); len(chunks) > 0 {
		t := j.w.cfg.Cluster.Topology()
		if pg, ok := t.PGs[storage.PGID(chunks[0].Pg)]; ok {
			r.Class = placement.RewriteClass(t, pg.Class, j.class)
		}
	}
	_, ok, err := j.w.rewriter.Do(ctx, r)
	return !ok, err
}
