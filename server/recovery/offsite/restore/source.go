package restore

import (
	"context"
	"sync"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
)

// piecesAhead is how many pieces are downloaded while one is loaded.
const piecesAhead = 6

// Source implements controller.RestoreSource with the rows of a round, for the drives of a new store.
type Source struct {
	Round      *Round
	StoreID    string
	Transplant *sysstate.Transplant // has the rows of the new store
	// ChangeBucket may change the row of each bucket.
	ChangeBucket func(*metapb.SysBucket)
}

// Store implements controller.RestoreSource.
func (s Source) Store() string { return s.StoreID }

// Groups implements controller.RestoreSource.
func (s Source) Groups() int { return len(s.Round.Groups) }

// Bytes implements controller.RestoreSource.
func (s Source) Bytes() (sum int64) {
	for piece := range s.Round.Pieces() {
		sum += piece.RowBytes
	}
	return sum
}

// Rows implements controller.RestoreSource.
func (s Source) Rows(ctx context.Context, group int, fn func(key, value []byte) error) error {
	if group < s.Groups()-1 {
		return s.Round.readGroup(ctx, &s.Round.Groups[group], fn)
	}
	var bucket *metapb.SysBucket
	s.Transplant.Bucket = func(b *metapb.SysBucket) { bucket = b }
	set := func(key, value []byte) (err error) {
		if bucket != nil { // this is its row
			s.ChangeBucket(bucket)
			if value, err = bucket.MarshalVT(); err != nil {
				return err
			}
			bucket = nil
		}
		return fn(key, value)
	}
	return s.Round.readGroup(ctx, s.Round.System(), func(key, value []byte) error { return s.Transplant.Row(key, value, set) })
}

// download is a piece on its way.
type download struct {
	done chan struct{}
	rows []byte
	err  error
}

// readGroup calls fn with the rows of a group, in their order.
func (r *Round) readGroup(ctx context.Context, g *repository.Group, fn func(key, value []byte) error) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var queue []*download
	for next := 0; next < len(g.Pieces) || len(queue) > 0; queue[0], queue = nil, queue[1:] {
		for ; next < len(g.Pieces) && len(queue) <= piecesAhead; next++ {
			d, piece := &download{done: make(chan struct{})}, g.Pieces[next]
			queue = append(queue, d)
			running.Go(func() {
				defer close(d.done)
				d.rows, d.err = r.archive.Rows(ctx, piece)
			})
		}
		first := queue[0]
		<-first.done
		if first.err != nil {
			return withAdvice(first.err)
		}
		if err := EachRow(first.rows, fn); err != nil {
			return err
		}
	}
	return nil
}

// EachRow calls fn with the rows in a result of metarpc.AppendRow.
func EachRow(rows []byte, fn func(key, value []byte) error) error {
	for len(rows) > 0 {
		key, value, rest, ok := metarpc.CutRow(rows)
		if !ok {
			return errs.New(errs.Corrupt, operation, "", "the metadata ends within a row")
		}
		if err := fn(key, value); err != nil {
			return err
		}
		rows = rest
	}
	return nil
}
