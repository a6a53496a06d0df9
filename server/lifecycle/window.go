package lifecycle

import (
	"time"

	"cairn/storage/chunkio/compress"
)

const (
	movesMin = 2  // that may always be in flight
	movesMax = 64 // in flight, however small they are
	// slowMove is the duration from which a move has probably waited for drives, which serve clients first. More moves
	// would only lengthen the queues that they share with repairs.
	slowMove = time.Second
)

// window limits the moves in flight by their bytes. It opens while moves are quick, and closes when they are slow or fail.
type window struct {
	bytesMax int64
	bytes    int64 // in flight
	moves    int   // in flight
	extra    int   // moves that are allowed beyond movesMin
}

// cost returns the bytes that a move has in flight. A large version is streamed.
func (w *window) cost(m *move) int64 {
	bytes := m.size
	if compress.Compresses(m.action.Class) {
		bytes *= 4 // if moves used up the memory for compression, archives would be stored without it
	}
	return min(bytes, w.bytesMax/movesMin)
}

func (w *window) fits(m *move) bool {
	return w.moves < movesMin+w.extra && w.bytes+w.cost(m) <= w.bytesMax
}

func (w *window) begin(m *move) { w.moves, w.bytes = w.moves+1, w.bytes+w.cost(m) }

func (w *window) end(r *result) {
	w.moves, w.bytes = w.moves-1, w.bytes-w.cost(r.move)
	if r.outcome == failed || r.took >= slowMove {
		w.extra /= 2
	} else {
		w.extra = min(w.extra+1, movesMax-movesMin)
	}
}
