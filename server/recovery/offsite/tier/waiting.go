package tier

import (
	"errors"
	"time"

	"cairn/server/recovery/offsite/repository"
)

const (
	// waitingSample is how many items in a row a pass must find still archived before it leaves the others alone.
	waitingSample = 8
	// waitingMax is how long an item is left alone, in units of Config.Every. So one retrieval that is stuck holds up no other.
	waitingMax = 3 * 60
	// waitingItemsMax limits the memory to about 2 MB for each repository.
	waitingItemsMax = 100_000
)

// waiting remembers the items of a repository that wait for a retrieval, by their first pack. Retrievals take hours, and end
// roughly in the order of their requests, which is that of a pass. So a pass needs to ask only for the first ones.
type waiting struct {
	items repository.FileTable // Written: when it was last asked for; Archived: the provider has accepted the request
	count int
	inRow int // items that this pass has found unchanged
}

// skipsWaiting reports whether an item with these packs is most likely still archived. p.resultMu must be held.
func (p *pass) skipsWaiting(it *item, packs []repository.FileID) bool {
	w := p.waiting[it.from]
	if w == nil || len(packs) == 0 || w.inRow < waitingSample {
		return false
	}
	asked, known := w.items.Get(packs[0])
	return known && time.Since(time.Unix(asked.Written, 0)) < waitingMax*p.cfg.Every
}

// noteWaiting records the result of an item that has been read. p.resultMu must be held.
func (p *pass) noteWaiting(it *item, packs []repository.FileID, err error) {
	running := errors.Is(err, repository.ErrArchived)
	waits := running || errors.Is(err, repository.ErrNotRetrieved)
	if len(packs) == 0 || (!waits && p.waiting[it.from] == nil) {
		return
	}
	if p.waiting[it.from] == nil {
		p.waiting[it.from] = &waiting{items: repository.FileTable{}}
	}
	w := p.waiting[it.from]
	before, known := w.items.Get(packs[0])
	if known {
		w.items.Delete(packs[0])
		w.count--
		if w.inRow++; !waits || before.Archived != running {
			w.inRow = 0
		}
	}
	if waits && w.count < waitingItemsMax {
		w.items.Set(packs[0], repository.File{Written: time.Now().Unix(), Archived: running})
		w.count++
	}
}

// resetWaiting prepares the next pass. After a complete one, nothing waits.
func (p *pass) resetWaiting() {
	if !p.incomplete {
		clear(p.waiting)
	}
	for _, w := range p.waiting {
		w.inRow = 0
	}
}
