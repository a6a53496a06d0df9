package repair

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Damage is a chunk with known damage that is recorded neither in a repair row nor by a dirty slot.
type Damage struct {
	Owner  storage.Owner
	Chunk  storage.ChunkID
	Shards uint64    // missing or corrupt shards, as a bit mask of their indexes
	Lost   bool      // a stripe has fewer intact shards than it needs, so the object cannot be read completely
	Repair bool      // the worker repairs it; otherwise, it is only recorded until it is repaired in another way
	Since  time.Time // when it was found
	Why    string

	PG storage.PGID // 0 until the chunk has been examined since the start
}

// Rot records how often a drive returned other bytes than were written to it.
type Rot struct {
	Since, Last time.Time
	Places      []uint32 // hashes of different shards; at most rotPlacesMax
}

// Limits for the recorded data.
const (
	damageMax    = 2000 // chunks; beyond that, only the fact that there are more is recorded
	rotPlacesMax = 64   // per drive: enough to know that it must be replaced
	rotDrivesMax = 1000
	rotForgotten = 90 * 24 * time.Hour // after the last corrupt shard was found
)

// Backoff between two checks of the same damage. If it is repaired on this node, the record is removed immediately.
const (
	damageBackoffMin = 30 * time.Second
	damageBackoffMax = time.Hour
)

// ChunkRewriter replaces a chunk by a new one with the same data: Reencoder.
type ChunkRewriter interface {
	// Rewrite writes the data again, and makes the owner's row name the new chunk.
	Rewrite(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error
}

// DamageRegistryConfig is the configuration of a DamageRegistry. All fields but Logger, Now, Max and Searched are required.
type DamageRegistryConfig struct {
	Cluster  Cluster
	Plane    Plane
	Refers   Referrer
	Rewriter ChunkRewriter
	File     Progress
	Logger   *slog.Logger
	Now      func() time.Time     // wall clock; default time.Now
	Time     func() topology.Time // the store's proven time, after which old corruption is forgotten
	Max      int                  // maximum number of recorded chunks; default damageMax
	// Searched returns a number that changes when a search outside the drives has ended, which may have found lost data.
	Searched func(context.Context) int
}

// DamageRegistry records the damage that reads, Scrub, Census and verifications find, until it is repaired or its
// object is deleted. The records survive restarts. DamageRegistry is also a worker: it repairs the damage that it may
// repair, and checks the rest again, because other components may have repaired it. The number of records is limited.
// Beyond the limit, DamageRegistry only reports that there is more damage.
//
// Findings can be reported from anywhere at any time: all methods are safe for concurrent use, and a nil DamageRegistry
// ignores them.
type DamageRegistry struct {
	cfg    DamageRegistryConfig
	warner warner
	mu     struct {
		sync.Mutex
		damage map[storage.ChunkID]*damageEntry
		rot    map[storage.DriveID]*Rot
		more   time.Time // when damage was last found that is not recorded; zero if all damage is recorded
		looked looked
		scope  damageScope
		change uint64 // number of changes
	}
	saved   uint64 // the value of change when the file was last saved
	savedAt time.Time
	saving  sync.Mutex // guards the two fields above and the file
}

type damageEntry struct {
	Damage
	tried Problem
}

// damageScope is what a verdict on a chunk depends on, apart from its shards.
type damageScope struct {
	drives   uint64 // DrivesOf
	active   []storage.DriveID
	relink   int64
	searched int
}

// looked contains the times of the latest complete checks.
type looked struct {
	Verified time.Time // start of the latest verification that checked everything
	Counted  time.Time // end of the latest pass of Census
	Drives   uint64    // DrivesOf at the later of both
}

// NewDamageRegistry returns a DamageRegistry with the records from the file.
func NewDamageRegistry(cfg DamageRegistryConfig) *DamageRegistry {
	cfg.Logger, cfg.Max = defLog(cfg.Logger), defInt(cfg.Max, damageMax)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	k := &DamageRegistry{cfg: cfg, warner: warner{log: cfg.Logger}}
	k.mu.damage, k.mu.rot = map[storage.ChunkID]*damageEntry{}, map[storage.DriveID]*Rot{}
	k.load()
	return k
}

// Name returns the name of the worker.
func (k *DamageRegistry) Name() string { return "damage" }

// isDispensable reports whether an object is intact without the data of a write. Only salvage reads part lists.
func isDispensable(o storage.Owner) bool { return o.Write.Info().Kind == storage.WritePartList }

// Found records damage. If the chunk has a record already, the damaged shards are added to it.
func (k *DamageRegistry) Found(d Damage) {
	if d.Lost && isDispensable(d.Owner) {
		k.Gone(d.Chunk)
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.cfg.Now()
	e := k.mu.damage[d.Chunk]
	switch {
	case e == nil && len(k.mu.damage) >= k.cfg.Max && !d.Lost:
		k.mu.more = now
		k.mu.change++
		return
	case e == nil && len(k.mu.damage) >= k.cfg.Max:
		// Records of lost chunks are more important than others.
		for id, o := range k.mu.damage {
			if !o.Lost {
				delete(k.mu.damage, id)
				break
			}
		}
		k.mu.more = now
		if len(k.mu.damage) >= k.cfg.Max {
			return
		}
	}
	if e == nil {
		d.Since = now
		e = &damageEntry{Damage: d}
		k.mu.damage[d.Chunk] = e
		k.mu.change++
		return
	}
	if e.Shards|d.Shards != e.Shards || d.Lost && !e.Lost || d.Repair && !e.Repair {
		e.Shards, e.Lost, e.Repair = e.Shards|d.Shards, e.Lost || d.Lost, e.Repair || d.Repair
		e.tried = Problem{}
		k.mu.change++
	}
	e.Why = d.Why
}

// RecordCorruption records that a drive returned other bytes than were written to it.
func (k *DamageRegistry) RecordCorruption(drive storage.DriveID, chunk storage.ChunkID, index int) {
	if drive.IsZero() {
		return
	}
	place := uint32(index)
	for _, b := range chunk {
		place = place*16777619 ^ uint32(b)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.cfg.Now()
	r := k.mu.rot[drive]
	if r == nil {
		if len(k.mu.rot) >= rotDrivesMax {
			return
		}
		r = &Rot{Since: now}
		k.mu.rot[drive] = r
	}
	if len(r.Places) < rotPlacesMax && !slices.Contains(r.Places, place) {
		r.Places, r.Last = append(r.Places, place), now
		k.mu.change++
	}
}

// RecordRepair removes the recorded damage of these shards of a chunk, after they were rebuilt and read back.
func (k *DamageRegistry) RecordRepair(chunk storage.ChunkID, indexes []int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.mu.damage[chunk]
	if e == nil {
		return
	}
	for _, i := range indexes {
		e.Shards &^= 1 << i
	}
	if e.Lost = false; e.Shards == 0 { // the rebuild has read k shards of each stripe
		delete(k.mu.damage, chunk)
	}
	k.mu.change++
}

// has reports whether damage of a chunk is recorded.
func (k *DamageRegistry) has(chunk storage.ChunkID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.damage[chunk] != nil
}

// Gone removes the record of a chunk.
func (k *DamageRegistry) Gone(chunk storage.ChunkID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.damage[chunk] != nil {
		delete(k.mu.damage, chunk)
		k.mu.change++
	}
}

// Verified records that a verification that began at the given time has checked everything on these drives and has
// reported all its findings.
func (k *DamageRegistry) Verified(began time.Time, drives uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.looked.Verified, k.mu.looked.Drives = began, drives
	if topology.Ago(k.mu.more, began) > 0 {
		k.mu.more = time.Time{}
	}
	k.mu.change++
}

// counted records the end of a pass of Census.
func (k *DamageRegistry) counted(drives uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.looked.Counted, k.mu.looked.Drives = k.cfg.Now(), drives
	k.mu.change++
}

func (k *DamageRegistry) looked() looked {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.looked
}

// Summary contains the recorded damage, for status pages.
type Summary struct {
	Damage   []Damage // lost chunks first, then in the order in which the damage was found
	More     bool     // there is more damage than is recorded
	Rot      map[storage.DriveID]Rot
	Verified time.Time // start of the latest verification that checked everything; zero if there was none
	Counted  time.Time // when the latest census ended: every object had the shards it needs, or was recorded as lost; zero if there was none
	Drives   uint64    // DrivesOf the placement groups at the later of both times
}

// Summary returns the current summary.
func (k *DamageRegistry) Summary() Summary {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := Summary{More: !k.mu.more.IsZero(), Rot: map[storage.DriveID]Rot{}}
	s.Verified, s.Counted, s.Drives = k.mu.looked.Verified, k.mu.looked.Counted, k.mu.looked.Drives
	for _, e := range k.mu.damage {
		s.Damage = append(s.Damage, e.Damage)
	}
	slices.SortFunc(s.Damage, func(a, b Damage) int {
		if a.Lost != b.Lost {
			if a.Lost {
				return -1
			}
			return 1
		}
		return a.Since.Compare(b.Since)
	})
	for id, r := range k.mu.rot {
		s.Rot[id] = Rot{r.Since, r.Last, slices.Clone(r.Places)}
	}
	return s
}

// Left returns the number of damaged chunks.
func (k *DamageRegistry) Left() (int64, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return int64(len(k.mu.damage)), true
}

// Problems returns nil, because the Summary contains the recorded damage.
func (k *DamageRegistry) Problems() []Problem { return nil }

// Step checks one chunk again, and repairs it if allowed.
func (k *DamageRegistry) Step(ctx context.Context) (done int64, more bool, err error) {
	defer k.Save(false)
	k.rescope(ctx, k.cfg.Cluster.Topology())
	d, ok := k.due()
	if !ok {
		k.forget()
		return 0, false, nil
	}
	now, err := k.again(ctx, &d)
	if ctx.Err() != nil {
		return 0, false, ctx.Err()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	e := k.mu.damage[d.Chunk]
	if e == nil {
		return 1, true, nil
	}
	if err == nil && ((now.Shards == 0 && !now.Lost) || (now.Lost && isDispensable(d.Owner))) {
		delete(k.mu.damage, d.Chunk)
		k.mu.change++
		return 1, true, nil
	}
	if err == nil {
		if e.Lost != now.Lost {
			k.mu.change++
		}
		e.Lost, e.Shards, e.Why, e.PG = now.Lost, now.Shards, now.Why, now.PG
		err = errs.New(errs.Corrupt, "", "", now.Why)
	}
	e.tried.failed(time.Now(), damageBackoffMin, damageBackoffMax, err)
	k.warner.warn(ctx, "damage not repaired yet", err, "what", chunkName(e.Owner, e.Chunk), "lost", e.Lost)
	return 0, true, nil
}

// rescope ends the backoff of all records if the drives have changed, or a search after a restore has ended. The
// operator acts on the list of lost objects, so an outdated verdict must not stand for up to an hour.
func (k *DamageRegistry) rescope(ctx context.Context, t *topology.Topology) {
	now := damageScope{drives: DrivesOf(t), active: upDrives(t), relink: t.Relink}
	if records, _ := k.Left(); records > 0 && k.cfg.Searched != nil {
		now.searched = k.cfg.Searched(ctx)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	was := k.mu.scope
	if was.drives == now.drives && was.relink == now.relink && was.searched == now.searched && slices.Equal(was.active, now.active) {
		return
	}
	k.mu.scope = now
	for _, e := range k.mu.damage {
		e.tried = Problem{}
	}
}

// due returns the chunk that has waited longest for a check.
func (k *DamageRegistry) due() (d Damage, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var best *damageEntry
	for _, e := range k.mu.damage {
		if !time.Now().Before(e.tried.Next) && (best == nil || e.tried.Next.Before(best.tried.Next)) {
			best = e
		}
	}
	if best == nil {
		return d, false
	}
	return best.Damage, true
}

// forget removes old records of corruption, and those of removed drives.
func (k *DamageRegistry) forget() {
	t := k.cfg.Cluster.Topology()
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, r := range k.mu.rot {
		if d, ok := t.Drives[id]; (ok && d.State == topology.DriveRemoved) || k.cfg.Time().Reached(r.Last.Add(rotForgotten)) {
			delete(k.mu.rot, id)
			k.mu.change++
		}
	}
}

// again returns the current damage of a chunk. If it returns an error, there is no new information.
func (k *DamageRegistry) again(ctx context.Context, d *Damage) (Damage, error) {
	ref, err := k.cfg.Refers.Ref(ctx, d.Owner, d.Chunk)
	if err != nil || ref == nil {
		return Damage{}, err // a chunk without a reference is no longer needed
	}
	if d.Repair && d.Shards != 0 {
		err := k.confirmGone(ctx, d.Owner, ref, k.cfg.Plane.Rebuild(ctx, d.Owner, ref, indexesOf(d.Shards)))
		if err == nil || errs.Is(err, errs.Gone) {
			return Damage{}, nil
		}
	}
	x := examiner{topology: k.cfg.Cluster.Topology(), cluster: k.cfg.Cluster, refers: k.cfg.Refers, deep: true}
	shards := d.Shards
	if d.Lost {
		shards = 1<<(ref.K+ref.M) - 1
	}
	return x.confirm(ctx, d.Owner, ref, shards)
}

// suspect records a chunk that could not be rebuilt, if it is lost.
func (k *DamageRegistry) suspect(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) {
	t := k.cfg.Cluster.Topology()
	if searching(t) {
		return
	}
	ref, err := k.cfg.Refers.Ref(ctx, owner, chunk)
	if err != nil || ref == nil {
		return
	}
	x := examiner{topology: t, cluster: k.cfg.Cluster, refers: k.cfg.Refers}
	if d, _ := x.confirm(ctx, owner, ref, 1<<(ref.K+ref.M)-1); d.Lost {
		k.Found(d)
	}
}

// examiner checks the shards of a chunk.
type examiner struct {
	topology *topology.Topology
	cluster  Cluster
	refers   Referrer
	deep     bool // read entire shards; otherwise, read only the headers of the first stripe
}

// health is the state of a shard.
type health byte

const (
	unseen health = iota
	good
	bad
	silent // the drive is unreachable: nothing is known
)

// confirm is like examine, but reports no damage for a chunk that was removed in the meantime.
func (x *examiner) confirm(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, shards uint64) (Damage, error) {
	d, err := x.examine(ctx, owner, ref, shards)
	if d.Shards == 0 && !d.Lost {
		return d, err
	}
	now, rerr := x.refers.Ref(ctx, owner, d.Chunk)
	if rerr != nil || now == nil {
		return Damage{}, rerr
	}
	return d, err
}

// examine returns which of the given shards are damaged, and whether every stripe has enough intact shards. It checks
// the other shards only in stripes with damage. An error means that the state of some shards is unknown, and that no
// damage was found.
func (x *examiner) examine(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, shards uint64) (d Damage, err error) {
	d = Damage{Owner: owner, Chunk: storage.ChunkID(ref.Id), PG: storage.PGID(ref.Pg)}
	pg, ok := x.topology.PGs[storage.PGID(ref.Pg)]
	n := int(ref.K + ref.M)
	if x.topology.Gone(storage.PGID(ref.Pg)) {
		d.Lost, d.Why = true, fmt.Sprintf("placement group %d was removed. A drive that was given up may still have its shards", ref.Pg)
		return d, nil
	}
	if !ok || n > len(pg.Drives) {
		return d, errs.Newf(errs.Unavailable, "repair.examine", "", "placement group %d is not known", ref.Pg)
	}
	var unsure error
	for stripe := range stripesOf(ref) {
		found := make([]health, n)
		count := map[health]int{}
		look := func(i int) {
			if found[i] != unseen {
				return
			}
			h, err := x.shard(ctx, owner, ref, &pg, stripe, i)
			if found[i] = h; h == silent {
				unsure = err
			} else if h == bad {
				d.Why = fmt.Sprintf("stripe %d shard %d on drive %s: %v", stripe, i, pg.Drives[i].Short(), err)
			}
			count[h]++
		}
		for _, i := range indexesOf(shards) {
			if i < n {
				look(i)
			}
		}
		if count[bad] == 0 {
			if !x.deep {
				break
			}
			continue
		}
		for i := 0; i < n && count[good] < int(ref.K); i++ {
			look(i)
		}
		for i, h := range found {
			if h == bad && ref.Missing&(1<<i) == 0 {
				d.Shards |= 1 << i
			}
		}
		if ctx.Err() != nil {
			return d, ctx.Err()
		}
		if count[good]+count[silent] < int(ref.K) {
			d.Lost = true
			d.Why = fmt.Sprintf("stripe %d has %d good shards and %d are needed; %s", stripe, count[good], ref.K, d.Why)
			return d, nil
		}
	}
	if d.Shards == 0 {
		return d, unsure
	}
	return d, nil
}

// shard checks one shard. During a move, the shard may still be on the previous drive.
func (x *examiner) shard(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, pg *topology.PG, stripe, i int) (health, error) {
	h, err := x.on(ctx, pg.Drives[i], owner, ref, stripe, i)
	if h != good && i < len(pg.Previous) && !pg.Previous[i].IsZero() {
		if before, _ := x.on(ctx, pg.Previous[i], owner, ref, stripe, i); before == good || before == silent {
			return before, err
		}
	}
	return h, err
}

func (x *examiner) on(ctx context.Context, drive storage.DriveID, owner storage.Owner, ref *metapb.ChunkRef, stripe, i int) (health, error) {
	if x.topology.Drives[drive].State == topology.DriveRemoved {
		return bad, errs.New(errs.NotFound, "repair.examine", drive.Short(), "the drive was removed")
	}
	store := x.cluster.Store(drive)
	if store == nil || !active(x.topology, drive) {
		return silent, errs.New(errs.Unavailable, "repair.examine", drive.Short(), "the drive does not respond")
	}
	id := storage.ShardID{PG: storage.PGID(ref.Pg), Chunk: storage.ChunkID(ref.Id), Stripe: uint16(stripe), Index: uint8(i)}
	h, err := headerOf(ctx, store, id)
	if err == nil && h.Owner != owner {
		err = errs.New(errs.Corrupt, "repair.examine", id.String(), "it belongs to another write")
	}
	if err == nil && x.deep {
		l := storage.Layout{Scheme: storage.Scheme{K: uint8(ref.K), M: uint8(ref.M)}, StripeBytes: int(ref.StripeBytes), Length: int64(ref.Length)}
		err = readWhole(ctx, store, id, l.ShardLen(stripe))
	}
	switch k := errs.KindOf(err); {
	case err == nil:
		return good, nil
	case k == errs.NotFound || k == errs.Corrupt || k == errs.Gone:
		return bad, err
	}
	return silent, err
}

// readWhole reads an entire shard, which verifies its checksums.
func readWhole(ctx context.Context, s storage.ShardStore, id storage.ShardID, n int) error {
	buf := make([]byte, min(n, scrubPiece))
	for off := 0; off < n; off += len(buf) {
		if err := s.ReadAt(ctx, id, off, buf[:min(len(buf), n-off)]); err != nil {
			return err
		}
	}
	return nil
}
