package tier

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

const (
	pageRows  = 2000
	pageParts = 64
	// A batch fills several packs, so that their uploads overlap, and few are partly empty.
	batchItems = 16 << 10
	batchBytes = 16 * repository.PackBytes
)

// pass reads the rows of the sections that can have misplaced data, and moves that.
type pass struct {
	*Mover
	began    time.Time
	thorough bool
	noticed  map[storage.BucketID]bool
	mayWake  bool // resting drives
	// strayBytes is not 0 if the pass reads all buckets for part lists: see countStrayBytes.
	strayBytes int64

	sections map[section]bool
	scans    []scan      // that are left
	found    []candidate // by the first scan, and not read yet
	batch    []*item
	bytes    uint64 // of the batch
	scanTime time.Duration

	postponed   bool // some sections wait, which is no failure
	awaitsRound bool // some of them for the first round of their repository

	resultMu   sync.Mutex
	incomplete bool                    // some data has not moved
	failures   map[repository.ID]error // the first one of each
	sources    map[repository.ID]bool  // that data has left
	down       map[repository.ID]bool  // providers that get no more requests in this pass
	closed     map[repository.ID]bool  // providers that get no more uploads in this pass. Data can still come home from them
	badPacks   map[repository.FileID]bool
	unwritable map[storage.StorageClass]bool
}

// scan is the position in the rows of a bucket in a range.
type scan struct {
	group  topology.GroupID
	bucket storage.BucketID
	after  *rangestate.LifecyclePos
}

// candidate is a version, an incomplete upload or a part list whose data can be misplaced.
type candidate struct {
	bucket storage.BucketID
	key    storage.Key
	seq    storage.Seq       // of a version
	upload *metapb.UploadRow // or
	listOf storage.Seq       // or the upload of a part list
	part   int               // parts up to this number have been read
	class  storage.StorageClass
}

// item is the misplaced data of a version or part.
type item struct {
	owner    storage.Owner
	data     *metapb.Data
	op       *metapb.RewriteDataOp // identifies its row
	size     uint64
	class    storage.StorageClass // whose placement groups take it on the drives
	from, to repository.ID

	isArchive bool // by the class of its version
}

func newPass(m *Mover, noticed map[storage.BucketID]bool, mayWake bool) *pass {
	return &pass{
		Mover: m, began: time.Now(), thorough: m.thorough, noticed: noticed, mayWake: mayWake, sections: map[section]bool{},
		failures: map[repository.ID]error{}, sources: map[repository.ID]bool{}, down: map[repository.ID]bool{},
		closed:   map[repository.ID]bool{},
		badPacks: map[repository.FileID]bool{}, unwritable: map[storage.StorageClass]bool{},
	}
}

// plan selects the sections and their scans.
func (p *pass) plan(ctx context.Context, all []*offsite.Attachment) (err error) {
	states := map[repository.ID]*offsite.State{}
	for _, a := range all {
		if states[a.ID], err = p.cfg.Offsite.State(ctx, a.ID); err != nil {
			return err
		}
	}
	for i := 0; i < len(p.led) && p.thorough; i++ {
		if err := p.findOwedRounds(ctx, p.led[i], states); err != nil {
			return err
		}
	}
	holders := p.countHolders(all, states)
	if holders == 0 {
		return nil
	}
	counters, err := readCounters(ctx, p.cfg.Meta)
	if err != nil {
		return err
	}
	mayWrite := p.mayWake || !p.cfg.Cluster.MoveWaits(storage.Standard)
	if bytes := p.countStrayBytes(all, states); bytes != p.soughtBytes && mayWrite {
		p.strayBytes = bytes
	}
	confirmed, buckets := p.cfg.Confirmed(ctx) == nil, map[storage.BucketID]bool{}
	for s, c := range counters {
		if p.strayBytes != 0 {
			buckets[s.bucket] = true
		}
		to := p.places[s.class]
		switch {
		case !p.canBeMisplaced(s, c, holders):
		case to != onDrives && states[to].Last == nil: // which proves that the repository works, and can be restored
			p.postponed, p.awaitsRound = true, true
		case to != onDrives && !confirmed, !p.mayWake && p.cfg.Cluster.MoveWaits(s.class):
			p.postponed = true
		default:
			p.sections[s], buckets[s.bucket] = true, true
		}
	}
	groups := p.cfg.Cluster.Topology().Groups
	for _, bucket := range slices.Sorted(maps.Keys(buckets)) {
		for _, g := range p.led {
			if b := groups[g].Bounds; bucket >= b.Start.Bucket && (b.End == topology.Pos{} || bucket <= b.End.Bucket) {
				p.scans = append(p.scans, scan{group: g, bucket: bucket})
			}
		}
	}
	return nil
}

// countHolders returns how many repositories can have data. A new one makes the pass thorough.
func (p *pass) countHolders(all []*offsite.Attachment, states map[repository.ID]*offsite.State) int {
	before := p.holders
	p.holders = nil
	for _, a := range all {
		if mayHoldData(a, states[a.ID]) || p.rounds.owed[a.ID] {
			p.holders, p.thorough = append(p.holders, a.ID), p.thorough || !slices.Contains(before, a.ID)
		}
	}
	return len(p.holders)
}

// canBeMisplaced judges a section by its counters. holders is the number of repositories that can have data.
func (p *pass) canBeMisplaced(s section, c *metapb.CounterRow, holders int) bool {
	uncounted := c.Bytes+c.HiddenBytes != c.MeasuredBytes || c.UploadBytes != 0
	if p.places[s.class] == onDrives {
		return c.OffsiteBytes != 0 || (p.thorough && uncounted)
	}
	elsewhere := holders > 1 && c.OffsiteBytes != 0
	return c.ShardBytes != 0 || ((p.thorough || p.noticed[s.bucket]) && (uncounted || elsewhere))
}

func (p *pass) isDone() bool { return len(p.scans)+len(p.found)+len(p.batch) == 0 }

func (p *pass) isBatchFull() bool { return len(p.batch) >= batchItems || p.bytes >= batchBytes }

// step reads up to a page of rows, and moves the batch if that is full or the last one.
func (p *pass) step(ctx context.Context) (moved int64, err error) {
	began := time.Now()
	if len(p.found) == 0 && len(p.scans) > 0 {
		err = p.scanPage(ctx)
	}
	for err == nil && len(p.found) > 0 && !p.isBatchFull() {
		err = p.readCandidate(ctx)
	}
	p.scanTime += time.Since(began)
	if err != nil || (!p.isBatchFull() && len(p.scans)+len(p.found) > 0) {
		return 0, err
	}
	batch := p.batch
	p.batch, p.bytes = nil, 0
	return p.move(ctx, batch), ctx.Err()
}

// scanPage continues the first scan.
func (p *pass) scanPage(ctx context.Context) error {
	s := &p.scans[0]
	begin := func(int64) { p.found = nil }
	next, err := p.cfg.Rows.Scan(ctx, s.group, s.bucket, s.after, pageRows, begin, func(row *rangestate.LifecycleRow) bool {
		attributes := row.Upload.GetAttributes()
		if o := row.Object; o != nil {
			attributes = o.GetAttributes()
		}
		hasChunks := row.Upload != nil || (row.Object.GetSize() > 0 && !row.Inline)
		isSelected := p.sections[section{s.bucket, classOf(attributes)}]
		wantsList := isSelected || p.strayBytes != 0
		if upload := row.Object.GetData().GetUploadSeq(); upload != 0 && wantsList {
			p.found = append(p.found, candidate{bucket: s.bucket, key: storage.Key(row.Key), listOf: storage.Seq(upload)})
		}
		if hasChunks && isSelected {
			p.found = append(p.found, candidate{
				bucket: s.bucket, key: storage.Key(row.Key), seq: storage.Seq(row.Object.GetSeq()), upload: row.Upload,
				class: classOf(attributes),
			})
		}
		return true
	})
	if err != nil {
		p.found = nil
		if slices.Contains(p.led, s.group) && !errs.Is(err, errs.NoSuchBucket) && !errs.Is(err, errs.Corrupt) {
			return err
		}
		next, p.incomplete = nil, true
	}
	if s.after = next; next == nil {
		p.scans = p.scans[1:]
	}
	return nil
}

func classOf(a *metapb.Attributes) storage.StorageClass {
	return cmp.Or(storage.StorageClass(a.GetStorageClass()), storage.Standard)
}

// readCandidate adds the first candidate to the batch, or a page of its parts, as far as they are misplaced.
func (p *pass) readCandidate(ctx context.Context) error {
	c := &p.found[0]
	read := p.readVersion
	if c.upload != nil {
		read = p.readUpload
	} else if c.listOf != 0 {
		read = p.readPartList
	}
	more, err := read(ctx, c)
	switch kind := errs.KindOf(err); {
	case err == nil:
	case kind == errs.NotFound, kind == errs.NoSuchUpload, kind == errs.NoSuchBucket, kind == errs.InvalidPart: // deleted meanwhile
	case kind == errs.Corrupt: // verification reports damaged rows
		p.incomplete = true
	default:
		return err
	}
	if !more || err != nil {
		p.found = p.found[1:]
	}
	return nil
}

func (p *pass) readVersion(ctx context.Context, c *candidate) (more bool, err error) {
	row, err := p.cfg.Rows.Version(ctx, c.bucket, c.key, c.seq)
	if row == nil || err != nil || rangestate.Remote(row) {
		return false, err
	}
	class, to := placement.ClassOfRow(row.GetAttributes(), row.GetTiering()), p.places[classOf(row.GetAttributes())]
	if !p.sections[section{c.bucket, classOf(row.GetAttributes())}] { // a transition has come between
		return false, nil
	}
	if r := row.Restore; to != onDrives && (r.GetUnconfirmed() || r.GetExpiresMs() > p.cfg.Meta.NowMS()) {
		p.incomplete = true // the provider could archive the data while the restore promises it
		return false, nil
	}
	upload := row.GetData().GetUploadSeq()
	if upload == 0 {
		op := &metapb.RewriteDataOp{VersionSeq: row.Seq, WriteId: row.WriteId}
		p.add(c, &item{data: row.GetData(), op: op, size: row.Size, class: class, to: to})
		return false, nil
	}
	if f := row.Data.PartsFootprint; f != nil && to == onDrives && f.OffsiteBytes == 0 {
		return false, nil
	}
	parts, err := p.cfg.Rows.Parts(ctx, c.bucket, c.key, row, c.part, pageParts)
	for _, part := range parts {
		p.add(c, partItem(upload, part, class, to))
		c.part = int(part.Number)
	}
	return len(parts) > 0, err
}

// readUpload finds the parts that a restore has left in a repository. Parts on the drives stay until the upload is complete.
func (p *pass) readUpload(ctx context.Context, c *candidate) (more bool, err error) {
	id := storage.UploadID{Seq: storage.Seq(c.upload.Seq), Nonce: c.upload.Nonce}
	var parts []*metapb.PartRow
	err = p.cfg.Meta.Read(ctx, c.bucket, c.key, func(v rangestate.Reader) (err error) {
		parts, more, err = v.Parts(c.bucket, c.key, id, c.part, pageParts)
		for i := 0; i < len(parts) && err == nil; i++ { // a listing omits the data
			parts[i], err = v.Part(c.bucket, c.key, id.Seq, int(parts[i].Number))
		}
		return err
	})
	if err != nil {
		return false, err
	}
	class, to := placement.ClassOfRow(c.upload.GetAttributes(), nil), p.places[classOf(c.upload.GetAttributes())]
	for _, part := range parts {
		if part.GetData().Repository() != 0 {
			p.add(c, partItem(c.upload.Seq, part, class, to))
		}
		c.part = int(part.Number)
	}
	return more, nil
}

func partItem(upload uint64, part *metapb.PartRow, class storage.StorageClass, to repository.ID) *item {
	op := &metapb.RewriteDataOp{UploadSeq: upload, Part: part.Number, WriteId: part.WriteId}
	return &item{data: part.GetData(), op: op, size: part.Size, class: class, to: to}
}

// add completes an item, and adds it to the batch if it is misplaced.
func (p *pass) add(c *candidate, it *item) {
	if it.from = repository.ID(it.data.Repository()); it.from == it.to || len(it.data.Refs()) == 0 {
		return
	}
	it.isArchive = IsArchive(c.class)
	it.owner = storage.Owner{Bucket: c.bucket, Key: c.key}
	copy(it.owner.Write[:], it.op.WriteId)
	it.op.Bucket, it.op.Key = uint64(c.bucket), []byte(c.key)
	p.batch, p.bytes = append(p.batch, it), p.bytes+it.size
}
