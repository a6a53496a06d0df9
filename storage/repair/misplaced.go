package repair

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/storage"
)

// misplacedMax limits the chunks that wait for rewriteMisplaced. The next census finds the others again, and those that
// have failed.
const misplacedMax = 1 << 15

// Review queues those of some chunks that are not where the class of their object wants them. The lists of the drives
// cannot show that, so the census passes on what it reads.
func (l *Reencoder) Review(chunks []NamedChunk) {
	misplaced := l.cfg.Planner.Misplaced()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range chunks {
		if n.Class != "" && len(l.mu.misplaced) < misplacedMax && misplaced(storage.PGID(n.Ref.Pg), n.Class, int64(n.Ref.Length)) {
			n.Ref = proto.CloneOf(n.Ref)
			l.mu.misplaced = append(l.mu.misplaced, n)
		}
	}
}

// rewriteMisplaced is a step that works on the queue of Review.
func (l *Reencoder) rewriteMisplaced(ctx context.Context) (done int64, more bool, err error) {
	for start := time.Now(); time.Since(start) < l.cfg.StepTime; done++ {
		n, ok := l.nextMisplaced()
		if !ok {
			return done, false, nil
		}
		if !l.cfg.Planner.Misplaced()(storage.PGID(n.Ref.Pg), n.Class, int64(n.Ref.Length)) { // the drives may have filled since
			continue
		}
		own := func(object storage.StorageClass) storage.StorageClass { return cmp.Or(object, n.Class) }
		if _, _, err := l.rewrite(ctx, n.Owner, storage.ChunkID(n.Ref.Id), own); ctx.Err() != nil {
			return done, false, ctx.Err()
		} else if err != nil {
			l.warner.warn(ctx, "failed to rewrite misplaced chunk, will retry after next census", err, "pg", n.Ref.Pg)
		}
	}
	return done, true, nil
}

func (l *Reencoder) nextMisplaced() (n NamedChunk, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.misplaced) == 0 {
		l.mu.misplaced = nil
		return n, false
	}
	n, l.mu.misplaced = l.mu.misplaced[0], l.mu.misplaced[1:]
	return n, true
}
