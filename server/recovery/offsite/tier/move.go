package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/rewrite"
)

const (
	commandsAtOnce = 64
	// From homeLeast large to homeMost small items come home at the same time.
	homeLeast, homeMost = 4, 32
	badPacksMax         = 100_000
	// retrievalDays is how long a provider keeps archived data readable for its move.
	retrievalDays = 7
)

// move moves a batch, and returns how many items have moved.
func (p *pass) move(ctx context.Context, batch []*item) (moved int64) {
	type destination struct {
		to        repository.ID
		isArchive bool
	}
	byPlace := map[destination][]*item{}
	for _, it := range batch {
		d := destination{it.to, it.isArchive && it.to != onDrives}
		byPlace[d] = append(byPlace[d], it)
	}
	for d, items := range byPlace {
		if d.to == onDrives {
			moved += p.moveHome(ctx, items)
		} else {
			moved += p.moveOut(ctx, d.to, items)
		}
	}
	return moved
}

// moveOut copies items into packs, and replaces the data in the rows. Either all items are archives, or none is.
func (p *pass) moveOut(ctx context.Context, to repository.ID, items []*item) int64 {
	if items = slices.DeleteFunc(items, p.skips); len(items) == 0 {
		return 0
	}
	birthMS := p.cfg.Meta.NowMS() // before the upload, so that ranges reject a pack that may have been pruned
	copies, err := p.upload(ctx, to, items)
	if err != nil {
		p.resultMu.Lock()
		defer p.resultMu.Unlock()
		p.incomplete, p.closed[to], p.failures[to] = true, true, err
		return 0
	}
	if p.placesHaveChanged(ctx) {
		p.incomplete = true
		return 0
	}
	p.rounds.owed[to] = true
	var moved atomic.Int64
	var commands errgroup.Group
	commands.SetLimit(commandsAtOnce)
	for i, it := range items {
		p.rounds.bytes[to] += it.size
		commands.Go(func() error {
			err := copies[i].Err()
			if err == nil {
				err = p.swap(ctx, it, copies[i].Offsite, birthMS)
			} else {
				err = &rewrite.SourceError{Err: err}
			}
			moved.Add(p.record(ctx, it, err))
			return nil
		})
	}
	_ = commands.Wait() // each item has its own result
	return moved.Load()
}

func (p *pass) upload(ctx context.Context, to repository.ID, items []*item) (copies []*repository.Copy, err error) {
	if err := p.cfg.Confirmed(ctx); err != nil {
		return nil, err
	}
	packer := &repository.Packer{Uploader: p.cfg.Offsite.Uploader, OnlyCopy: true, Archive: items[0].isArchive}
	if packer.Repository, err = p.cfg.Offsite.Open(ctx, to); err != nil {
		return nil, err
	}
	if err := p.cfg.Offsite.CheckExpiry(ctx, to); err != nil {
		return nil, err
	}
	if packer.Writer, err = p.cfg.Offsite.Writer(ctx, to); err != nil {
		return nil, err
	}
	for _, it := range items {
		copies = append(copies, packer.Add(it.owner, it.data))
	}
	return copies, packer.Upload(ctx)
}

// placesHaveChanged reports whether a class has got another place during an upload. A repository without a class must get no
// more data, because it may be replaced by a copy.
func (p *pass) placesHaveChanged(ctx context.Context) bool {
	all, err := p.cfg.Offsite.Attachments(ctx)
	return err != nil || !maps.Equal(PlacesOf(all), p.places)
}

// swap makes the row of an item name its copy in a repository.
func (p *pass) swap(ctx context.Context, it *item, copied []*metapb.ChunkRef, birthMS int64) error {
	for _, ref := range copied {
		id := storage.NewChunkID(birthMS, p.cfg.Meta.Random64())
		ref.Id = id[:]
	}
	it.op.Generation, it.op.Release = it.data.Generation, it.data.Chunks
	it.op.Data = &metapb.Data{Offsite: copied, Seal: it.data.Seal}
	return p.cfg.Meta.Rewrite(ctx, it.op)
}

// moveHome rewrites items onto the drives.
func (p *pass) moveHome(ctx context.Context, items []*item) int64 {
	var moved atomic.Int64
	var running sync.WaitGroup
	ctx = repository.WithCache(ctx, p.cfg.MemoryBytes)
	memory := semaphore.NewWeighted(p.cfg.MemoryBytes)
	for _, it := range items {
		weight := min(max(int64(it.size), p.cfg.MemoryBytes/homeMost), p.cfg.MemoryBytes/homeLeast)
		if memory.Acquire(ctx, weight) != nil {
			p.record(ctx, it, ctx.Err())
			break
		}
		running.Go(func() {
			defer memory.Release(weight)
			if !p.skips(it) {
				moved.Add(p.record(ctx, it, p.rewriteHome(ctx, it)))
			}
		})
	}
	running.Wait()
	return moved.Load()
}

func (p *pass) rewriteHome(ctx context.Context, it *item) error {
	if err := p.cfg.CheckSpace(it.class); err != nil {
		return err
	}
	job := &rewrite.Job{Owner: it.owner, Class: it.class, Data: it.data, Op: it.op, Moves: func(*metapb.ChunkRef) bool { return true }}
	_, ok, err := p.cfg.Rewriter.Do(ctx, job)
	if err == nil && !ok {
		return errs.New(errs.Conflict, "move", "", "the data was changed meanwhile")
	}
	return err
}

// skips reports whether an item would fail like an earlier one of this pass. A provider bills failed requests too.
func (p *pass) skips(it *item) bool {
	p.resultMu.Lock()
	defer p.resultMu.Unlock()
	packs := repository.PacksOf(it.data.Offsite)
	unreadable := p.down[it.from] || (len(packs) == 1 && p.badPacks[packs[0]]) || p.skipsWaiting(it, packs)
	unwritable := p.down[it.to] || p.closed[it.to] || (it.to == onDrives && p.unwritable[it.class])
	return unreadable || unwritable
}

// record notes the result of an item, and returns 1 if it has moved.
func (p *pass) record(ctx context.Context, it *item, err error) (moved int64) {
	_, unreadable := errors.AsType[*rewrite.SourceError](err)
	packs, concerns := repository.PacksOf(it.data.Offsite), cmp.Or(it.from, it.to)
	if errors.Is(err, repository.ErrArchived) && len(packs) > 1 { // the read has requested only one of them
		if _, retrieveErr := p.cfg.Offsite.Retrieve(ctx, it.data.Offsite, retrievalDays, "Standard"); retrieveErr != nil {
			err = retrieveErr
		}
	}
	var bucket string
	if err != nil {
		bucket = p.cfg.Meta.BucketNames(ctx)(it.owner.Bucket)
	}
	p.resultMu.Lock()
	defer p.resultMu.Unlock()
	p.noteWaiting(it, packs, err)
	if err == nil {
		if it.from != onDrives {
			p.sources[it.from] = true
		}
		return 1
	}
	p.incomplete = true
	switch {
	case errs.Is(err, errs.Conflict), errs.Is(err, errs.Gone), errs.Is(err, errs.NoSuchBucket), ctx.Err() != nil:
		return 0 // the next pass reads the row again
	case errors.Is(err, repository.ErrDamaged): // other extents of the pack may be intact
	case repository.IsFileFault(err):
		if len(packs) == 1 && len(p.badPacks) < badPacksMax {
			p.badPacks[packs[0]] = true
		}
	case repository.IsProviderFault(err):
		p.down[it.from], p.failures[it.from] = true, err
	case !unreadable && it.to == onDrives && (errs.Is(err, errs.DriveFull) || errs.Is(err, errs.Unavailable)):
		p.unwritable[it.class], p.failures[it.from] = true, err
	}
	if p.failures[concerns] == nil {
		p.failures[concerns] = fmt.Errorf("%s/%s: %w", bucket, errs.Clip(string(it.owner.Key)), err)
	}
	return 0
}
