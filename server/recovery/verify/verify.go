// Package verify independently proves that the store has everything that it should have. Starting
// from the drives, every frame must be intact and belong to something. Starting from the metadata,
// every version, part and upload must have every shard of every stripe of every chunk, on the right
// drive, intact, and owned by the right write. The placement groups must follow the zone rule, and
// the replicas of every range must agree. The package reads the extents, not only the drives' indexes,
// and changes no data unless Config.Mend is given.
//
// A verification begins with a list of everything that the topology says should exist (checklist.go). Each step ticks
// off what it has read, and the report lists the rest as not checked.
//
// # Steps
//
//  1. The files of the metadata are checked, and the replicas of every group are compared. Then
//     every row of every range is read, from the first key to the last, in one consistent view
//     each. The shards that rows require are added to a table of checksums (sums.go). Counters
//     show how many rows there should be.
//  2. All drives are read at the same time, and all checksums of every live frame are verified. The
//     intact frames are added to a second table. This step resumes (checkpoint.go).
//  3. Where the tables differ, the chunks are suspect, and are examined one by one.
//  4. The placement groups are audited.
//  5. With Deep, the data is read back as well: ETags are computed again, and parity from data.
//
// # While the server runs
//
// Steps 1 and 2 do not see the same moment. So nothing is reported without a second check: the row
// of a suspicious chunk is read linearizably, and the shards in question are read from their
// drives. A version that was deleted or rewritten in the meantime, or a shard that was repaired or
// moved, is no problem. For a chunk that no row names, the range of its owner is asked. The chunk
// is "young" while it may belong to a write that was not committed yet or failed recently. Scrub
// removes such chunks as orphans when they are older than storage.OrphanAge.
//
// # Cost
//
// Every byte on the drives is read once, and suspect chunks a second time. The tables need 16 MiB.
// The multipart uploads and the references to suspect chunks are sorted one range at a time, with
// SortBytes of memory each. The rest goes to TempDir, which so needs about the size of one range at
// most. Only Deep needs space for every object.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/placement"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// Meta is the part of the metadata plane that the checker uses.
type Meta interface {
	// Walk calls fn for every row of the range that contains a position, and returns the range. All rows are from the same
	// moment, which is not before the call. An error from fn ends the walk and is returned. Timeout: fn has seen some of
	// the rows, and the whole verification must start over.
	Walk(ctx context.Context, at topology.Pos, fn func(*rangestate.Item) error) (*Range, error)
	// Ref reads, linearizably, the reference to the chunk from a version or part of the owner's key. It returns nil if
	// there is none.
	Ref(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (*metapb.ChunkRef, error)
	// Refers is like Ref, but includes garbage rows and also returns the range time.
	Refers(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (refers bool, timeMS int64, err error)
	// Replicas returns the contents of each replica of every group, including the system group: a hash of all its rows at
	// an applied index. If possible, this index is the same for all replicas of a group.
	Replicas(ctx context.Context) ([]Replica, error)
}

// Range describes a range, based on its own rows.
type Range struct {
	Group    topology.GroupID
	Bounds   topology.Bounds
	TimeMS   int64            // range time
	Parent   topology.GroupID // the range from which it was split off; 0: none
	Children map[topology.GroupID]bool
	Over     map[rangestate.CounterOf]*metapb.CounterRow // see rangestate.Examiner
	Faults   []Fault                                     // rows that have no Item
}

// Fault is a problem with metadata.
type Fault struct {
	What string // the row
	Why  string
}

// Replica describes the contents of one replica.
type Replica struct {
	Group   topology.GroupID
	ID      topology.ReplicaID
	Drive   storage.DriveID
	Voter   bool
	Applied uint64 // index at which Hash was taken
	Hash    []byte
	Err     error // it cannot be read
}

// Frame is a live frame in an extent, or a damaged part of the extent. Remains of writes that were interrupted by a
// crash and never acknowledged are neither.
type Frame struct {
	Header storage.ShardHeader // zero: a part without a frame, for the reason in Err
	Bytes  int                 // of the shard
	Where  string              // extent and offset, for people
	Next   uint64              // position from which a scan can continue after it; 0: unknown
	Err    error               // a checksum does not match, or the part is damaged
}

// Drive is a drive whose frames can be read.
type Drive struct {
	ID    storage.DriveID
	Path  string // for people
	Bytes int64  // estimated size of its shards, for the progress; 0: unknown
	// Scan calls fn for every live frame, which is read from the extents and verified, and for every damaged part. An
	// error from fn ends the scan. from is 0 or a Frame.Next.
	Scan func(ctx context.Context, from uint64, fn func(Frame) error) error
	// Store reads single shards again.
	Store storage.ShardStore
}

// Config configures a verification. Topology, Meta and Drives are required.
type Config struct {
	Topology func() *topology.Topology
	// Renew updates Topology to the newest one; nil: it is always up to date.
	Renew func(context.Context) error
	// Empty reports whether a placement group certainly contains no shards, because a store that has grown no longer uses
	// it. nil: there are no such groups.
	Empty func(*topology.PG) bool
	// Outgrown returns placement groups that survive fewer failures than the store now could. Their data is being
	// rewritten for that reason, so this is not damage. nil: there are none.
	Outgrown   func(*topology.Topology) []storage.PGID
	Meta       Meta
	Drives     []Drive
	TempDir    string                        // in which a directory for scratch data is created, and removed afterwards; "" is the system's
	DataDir    string                        // takes the place of a TempDir that is missing or read-only, as in many containers; may be ""
	SortBytes  int                           // memory for sorting, used twice, or three times with Deep; default 32 MiB
	BucketName func(storage.BucketID) string // for people; nil: numbers
	Keeps      func(storage.ChunkID) bool    // reports chunks that are kept even though no row names them; nil: there are none
	Grace      time.Duration                 // maximum age of a chunk that no row names; default storage.OrphanAge and an hour
	Now        func() time.Time              // default time.Now
	Parallel   int                           // drives read and chunks examined at the same time; default: one for each drive
	Checkpoint walker.File                   // lets an interrupted verification resume; nil: it starts over
	Progress   func(status.Progress)         // called at intervals, never concurrently; nil: not called

	// CheckFiles has all nodes read their metadata files. It may be nil.
	CheckFiles func(context.Context) FileCheck

	// Voters returns the number of voters that each group should have. It may be nil.
	Voters func() int

	// KnowsDamage reports whether the store knows of damaged shards. They may have been intact when an interrupted
	// verification read them, so it then starts over. It may be nil.
	KnowsDamage func() bool

	// Deep also computes ETags and parity again, with Read (compress.Plane.Read through a writer).
	Deep bool
	Read func(ctx context.Context, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64, write func([]byte) error) error

	// OnBad is called for every missing or corrupt shard, by index with its first bad stripe, so that a running server
	// knows of it. It may be nil.
	OnBad func(owner storage.Owner, ref *metapb.ChunkRef, stripe, index int, drive storage.DriveID, err error)
	// OnLost is called for every chunk with too few remaining shards. It may be nil.
	OnLost func(owner storage.Owner, ref *metapb.ChunkRef, why string)
	// DoubtOfLoss returns the advice for a chunk with too few shards if its data may be elsewhere, or "". It may be nil.
	DoubtOfLoss func() string
	// InHistory reports whether a write belongs to a hidden version. It may be nil.
	InHistory func(context.Context, storage.Owner) bool
	// Mend repairs a shard of a chunk, in all its stripes, and reads it back. nil: nothing is changed.
	Mend func(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, index int) error
	// RemoveOrphan removes a chunk if it can prove that it is an orphan. It must be nil without Mend.
	RemoveOrphan func(context.Context, storage.PGID, storage.ChunkID) (removed bool, err error)
	// Lead makes a replica the leader of its group, which changes no data. It may be nil without Mend.
	Lead func(context.Context, Replica) error
	// Replace replaces a replica with a new one that gets its data from the others. It is required with Mend.
	Replace func(context.Context, Replica) error

	// Others checks everything that this package does not know (the system group, users, keys) after the ranges have been
	// read, and reports the problems to found. It may be nil.
	Others func(ctx context.Context, found func(status.Problem)) error
}

// Kinds of problems.
const (
	KindLost         = status.KindLost       // a stripe has fewer than k shards left
	KindMissing      = "shard missing"       // only scrub will restore it
	KindCorrupt      = "shard corrupt"       //
	KindRepairing    = "awaiting repair"     // shards are missing, and a repair row or dirty slot records this
	KindWrongDrive   = "shard misplaced"     // on a drive that does not match its placement group, and not intact on the one that does
	KindZone         = "zone rule"           // a placement group does not have its target fault tolerance
	KindOwner        = "wrong owner"         // frame and row name different owners of the chunk
	KindLayout       = "wrong layout"        // frame and row have different layouts for the chunk
	KindUnreferenced = "unreferenced"        // a shard that no row names and that is too old for a write in progress
	KindTwice        = "named twice"         // a chunk that two rows name
	KindMetadata     = "metadata unreadable" // a row
	KindRow          = "metadata wrong"      // a row contradicts itself or others
	KindReplica      = "metadata replica"    // a replica cannot be read or differs
	KindFile         = "metadata file"       // damaged on its drive, although its replicas may still work
	KindDrive        = "drive not readable"  //
	KindContent      = "content wrong"       // data does not match its ETag, or parity does not match its data
	KindRowLost      = "metadata missing"    // a row, in all replicas
	KindKeys         = "keys missing"        // encrypted data cannot be read
)

// Run verifies everything and returns the report. Report.Clean says whether all is well. An error means that the
// verification could not be completed. The report then contains the problems found so far.
func Run(ctx context.Context, cfg Config) (*status.Report, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Grace <= 0 {
		cfg.Grace = storage.OrphanAge + time.Hour
	}
	if cfg.SortBytes <= 0 {
		cfg.SortBytes = sortBytes
	}
	r := newRun(cfg)
	r.drives = make(map[storage.DriveID]int, len(cfg.Drives))
	for i, d := range cfg.Drives {
		r.drives[d.ID] = i
	}
	for _, id := range r.outgrown(r.topo) {
		r.old[id] = true
	}
	r.unread, r.partial, r.failed = map[storage.DriveID]int64{}, map[storage.DriveID]bool{}, map[storage.DriveID]error{}
	r.began, r.list = time.Now(), newChecklist(r.topo)
	r.begin()
	err := r.all(ctx)
	if err != nil {
		_ = r.saveCheckpoint() // without it, the next verification repeats more
	} else if r.saved && len(r.files.Damaged) == 0 {
		if err := cfg.Checkpoint.Save(nil); err != nil {
			r.note("the saved position could not be removed, so the next verification may continue this one: %v", err)
		}
	}
	r.finish()
	return r.report, err
}

func newRun(cfg Config) *run {
	if cfg.BucketName == nil {
		cfg.BucketName = func(b storage.BucketID) string { return fmt.Sprint(uint64(b)) }
	}
	return &run{
		cfg: cfg, topo: cfg.Topology(), old: map[storage.PGID]bool{}, short: map[storage.BucketID]bool{}, faulty: map[topology.GroupID]bool{},
		named: map[[16]byte]bool{}, report: &status.Report{Started: cfg.Now()},
	}
}

// Rows compares the rows of objects with each other and with the counters, without reading any drive. It needs only
// Topology, Meta and Now. If Others is set, Rows also calls it to check the rest. An empty result means that no rows
// are missing, as far as rows can show. An error can also mean that a range currently has no leader, which is not
// damage.
func Rows(ctx context.Context, cfg Config) (found []status.Problem, err error) {
	r := newRun(cfg)
	if r.scratch, err = openScratch(&cfg, min(cmp.Or(cfg.SortBytes, sortBytes), sortBytes/4), false); err != nil {
		return nil, err
	}
	if err = r.walk(ctx); err == nil {
		err = r.away
	}
	return r.report.Problems, errors.Join(err, r.scratch.close())
}

// run is one verification.
type run struct {
	cfg     Config
	topo    *topology.Topology // at the start
	old     map[storage.PGID]bool
	drives  map[storage.DriveID]int
	scratch *scratch
	files   FileCheck
	away    error // why a range could not be read, unless it is damaged

	endedEarly string // why the remaining steps were left out

	newestMS       int64 // latest birth of a chunk that a row names
	scanner        *walker.Walker[uint64]
	resumed        bool
	saved          bool // Config.Checkpoint is not empty
	began, savedAt time.Time

	mu      sync.Mutex // protects the following fields
	report  *status.Report
	list    checklist // nil for a check of only the rows or replicas
	counts  counts
	scanned checkpoint
	partial map[storage.DriveID]bool  // drives that were not read completely
	failed  map[storage.DriveID]error // drives from which single shards cannot be read
	blind   []topology.Bounds         // ranges that could not be read, so that the state of their data is unknown
	short   map[storage.BucketID]bool // buckets that have lost rows
	faulty  map[topology.GroupID]bool // groups with problems in their rows
	odd     []odd                     // replicas that differ from the others of their group
	named   map[[16]byte]bool         // owners of data without a row that were already reported
	unread  map[storage.DriveID]int64 // shards expected on drives that were not read
	timeMS  int64                     // latest range time seen
	phase   string
	told    time.Time // time of the last progress report
}

// counts contains the numbers of the report.
type counts struct {
	objects, versions, markers, parts, uploads, rows, inline int64
	chunks, shards, examined, logical, hidden                int64
	keptYoung                                                int64 // of young: scrub keeps them after a recovery or restore
	awaiting, young, leftover, changed, outgrown             int64
	moved, kept, unknown, wholeYoung, freed                  int64
	repairs, garbage, replicas, groups                       int64
}

func (r *run) all(ctx context.Context) (err error) {
	if r.scratch, err = openScratch(&r.cfg, r.cfg.SortBytes, r.cfg.Deep); err != nil {
		return err
	}
	defer func() {
		if cerr := r.scratch.close(); err == nil {
			err = cerr
		}
	}()
	for _, step := range []struct {
		phase string
		do    func(context.Context) error
	}{
		{"metadata files", r.checkFiles}, {"replicas", r.checkReplicas}, {"metadata", r.walk}, {"drives", r.scan},
		{"comparing", r.compare}, {"placement groups", r.audit}, {"replicas", r.reportReplicas}, {"content", r.deep},
	} {
		r.setPhase(step.phase)
		if err := step.do(ctx); err != nil {
			return errs.Wrap(errs.KindOf(err), "verify", step.phase, err)
		}
		if r.files.hasDamagedTable() {
			r.endedEarly = "Reading damaged metadata can stop the store. Verify again after the repair."
			break
		}
		if r.files.hasDamagedIndex() {
			r.endedEarly = "A drive cannot be read while its index is rebuilt. Verify again when status shows it as up."
			break
		}
	}
	return nil
}

func (r *run) setPhase(p string) {
	r.mu.Lock()
	r.phase, r.told = p, time.Time{}
	r.mu.Unlock()
	r.count(func(*counts) {})
}

// repeatProgress reports the progress every second until stop is called. It is for long calls that count nothing.
func (r *run) repeatProgress(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for retry.Sleep(ctx, time.Second) {
			r.count(func(*counts) {})
		}
	})
	return func() { cancel(); wg.Wait() }
}

// progressEvery limits how often Progress is called.
const progressEvery = 200 * time.Millisecond

// count changes the counts and reports the progress at intervals.
func (r *run) count(fn func(*counts)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn(&r.counts)
	if r.cfg.Progress == nil {
		return
	}
	if now := time.Now(); now.Sub(r.told) >= progressEvery {
		r.told = now
		c := &r.counts
		p := status.Progress{
			Phase: r.phase, Objects: c.objects + c.versions, Chunks: c.chunks, Shards: r.scanned.Frames, Bytes: r.scanned.Bytes,
			Examined: c.examined, Found: r.report.Found,
		}
		if r.phase == "drives" && r.scanner != nil {
			s := r.scanner.Status()
			p.Percent, p.SecondsLeft = int(100*s.Done), int64(s.Left.Seconds())
		}
		r.cfg.Progress(p)
	}
}

// problem adds a problem to the report.
func (r *run) problem(p status.Problem) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Found++
	if p.Repaired {
		r.report.Repaired++
	}
	if len(r.report.Problems) < status.ProblemsMax {
		r.report.Problems = append(r.report.Problems, p)
	}
}

func (r *run) note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.Notes = append(r.report.Notes, fmt.Sprintf(format, args...))
}

// about returns a problem of an object.
func (r *run) about(kind string, b storage.BucketID, key storage.Key, version, format string, args ...any) status.Problem {
	return status.Problem{Kind: kind, Bucket: r.cfg.BucketName(b), Key: string(key), Version: version, Detail: fmt.Sprintf(format, args...)}
}

// on adds a drive to a problem.
func (r *run) on(p status.Problem, id storage.DriveID) status.Problem {
	p.Drive, p.Zone = r.driveName(id), string(r.topo.Drives[id].Zone)
	return p
}

func (r *run) driveName(id storage.DriveID) string {
	if i, ok := r.drives[id]; ok {
		return r.cfg.Drives[i].Path
	}
	if d, ok := r.topo.Drives[id]; ok && d.Path != "" {
		return d.Path
	}
	return id.Short()
}

func (r *run) finish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	rep, c := r.report, &r.counts
	rep.Finished, rep.NotChecked, rep.Resumed = r.cfg.Now(), r.notChecked(), r.resumed
	if r.cfg.Mend != nil {
		settleRanges(rep)
	}
	for _, x := range []struct {
		what string
		n    int64
	}{
		{"objects", c.objects}, {"noncurrent versions", c.versions}, {"delete markers", c.markers}, {"versions in history", c.hidden}, {"parts", c.parts},
		{"uploads in progress", c.uploads}, {"rows", c.rows}, {"chunks", c.chunks}, {"shards", c.shards},
		{"frames on drives", r.scanned.Frames}, {"bytes on drives", r.scanned.Bytes}, {"shards awaiting removal", c.awaiting},
		{"young shards", c.young}, {"replicas", c.replicas},
	} {
		rep.Counts = append(rep.Counts, status.Count{What: x.what, N: x.n})
	}
	for _, x := range []struct {
		n    int64
		what string
	}{
		{c.young - c.keptYoung, "shards belong to writes that no row names: in progress, or recently interrupted; " +
			"after a day, cairn or 'cairn verify --repair' removes them"},
		{c.freed, "shards of interrupted writes were removed"},
		{c.keptYoung, "shards belong to writes that no row names: in progress, interrupted, or lost in a recovery or restore; they stay until 'cairn salvage release'"},
		{c.wholeYoung, "chunks of these hold all of their data: their writes are in progress or were interrupted " +
			"at their very end, or the metadata has lost their objects"},
		{c.unknown, "shards belong to ranges or rows that could not be read, and were not checked"},
		{c.kept, "shards are from before the metadata was restored, and no row names them: 'cairn salvage list DRIVE...' lists them, and 'cairn salvage release' deletes them"},
		{c.leftover, "shards are past the end of a chunk whose write continued in another placement group; they are deleted with the chunk"},
		{c.moved, "shards are intact on their new drives; their previous drives reclaim the space automatically"},
		{c.outgrown, "chunks are intact, but in the layout of an earlier set of drives; cairn rewrites them automatically, and 'cairn status' shows how many remain"},
		{c.changed, "suspected problems disappeared on a second check: objects changed during the check"},
	} {
		if x.n > 0 {
			rep.Notes = append(rep.Notes, fmt.Sprintf("%d %s", x.n, x.what))
		}
	}
	for id, n := range r.unread {
		rep.Notes = append(rep.Notes, fmt.Sprintf("%d shards on drive %s were not checked", n, r.driveName(id)))
	}
}

// settleRanges counts damaged parts of drives as repaired if every shard in them was repaired.
func settleRanges(rep *status.Report) {
	if int64(len(rep.Problems)) < rep.Found {
		return // the remaining problems are unknown
	}
	open := map[string]bool{}
	for _, p := range rep.Problems {
		open[p.Drive] = open[p.Drive] || p.Bucket != "" && !p.Repaired
	}
	for i := range rep.Problems {
		if p := &rep.Problems[i]; p.Kind == KindCorrupt && p.Bucket == "" && !open[p.Drive] {
			p.Repaired = true
			rep.Repaired++
		}
	}
}

func (r *run) outgrown(t *topology.Topology) []storage.PGID {
	if r.cfg.Outgrown == nil {
		return nil
	}
	return r.cfg.Outgrown(t)
}

// audit checks the zone rule for the table of placement groups.
func (r *run) audit(context.Context) error {
	t := *r.cfg.Topology()
	t.PGs = maps.Clone(t.PGs)
	for _, id := range r.outgrown(&t) {
		delete(t.PGs, id)
	}
	for _, v := range placement.AuditExcept(&t, r.cfg.Empty).Violations {
		r.problem(status.Problem{Kind: KindZone, Detail: v})
	}
	r.tick(item{what: itemZones})
	return nil
}
