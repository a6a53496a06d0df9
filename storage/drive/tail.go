package drive

import (
	"cairn/storage/drive/vfsx"
)

const (
	sectorBytes     = 4096
	alignedBatchMin = 256 << 10 // bytes from which a batch has its sectors to itself, so that it bypasses the page cache
	alignedSSDMin   = 64 << 10  // the same on an SSD
	smallBatchMax   = 2 << 20   // up to this size, writing a batch twice takes less time than a commit of the journal
	prefillMin      = 256 << 10
	prefillMax      = 8 << 20 // takes 40 ms
)

// tail is the state of the space after the last frame of the open extent. On a hard disk, the writer avoids two kinds
// of seeks there. Both ways add only zeros, which every release skips.
//
// A sync of a file that has grown also commits the file system's journal, which lies elsewhere on the disk. So the
// writer prefills the space ahead of small batches with zeros.
//
// A partial sector is written separately, and may have to be read first. So every write ends at a sector boundary. A
// large batch has its sectors to itself, which wastes at most 3% and usually 0.1%. Small batches share them through the
// page cache. Other drives align only large batches, which then need one direct write. That takes half the CPU time of a
// write through the cache, so smaller batches count as large there. A series of the smallest ones wastes up to 6%.
type tail struct {
	next       int64 // the earliest offset of the next batch
	written    int64 // end of the file
	smallBytes int64 // of the batches since the last one that was not small
}

func roundUp(n, multiple int64) int64 { return (n + multiple - 1) / multiple * multiple }

// isLarge reports whether a batch of this size has its sectors to itself.
func (w *writer) isLarge(bytes int64) bool {
	if w.d.cfg.Rotating {
		return bytes >= alignedBatchMin
	}
	return bytes >= alignedSSDMin
}

// batchStart returns the offset for a batch of this size.
func (w *writer) batchStart(bytes int64) int64 {
	start := max(w.writtenEnd(), w.tail.next)
	if w.isLarge(bytes) {
		return roundUp(start, sectorBytes)
	}
	return start
}

// writeBatch writes w.bufs, which contain the frames from start to end. It does not sync them.
func (w *writer) writeBatch(start, end int64) error {
	t, padded := &w.tail, roundUp(end, sectorBytes)
	large := w.isLarge(end - start)
	if (w.d.cfg.Rotating || large) && padded > end {
		w.bufs = append(w.bufs, padding[:padded-end])
	}
	_, err := w.cur.file.WriteV(start, w.bufs)
	clear(w.bufs) // do not keep references to the buffers
	if large {
		t.next = padded
	}
	if err != nil || !w.d.cfg.Rotating {
		return err
	}
	grown := padded > t.written
	t.written = max(t.written, padded)
	if end-start > smallBatchMax {
		t.smallBytes = 0
		return nil
	}
	if grown && len(w.shards) > 0 && w.multiStripeShards() == 0 {
		err = w.prefill()
	}
	t.smallBytes += end - start
	return err
}

// multiStripeShards counts the shards in the batch that belong to long chunks. Larger batches usually follow them.
func (w *writer) multiStripeShards() (n int) {
	for _, r := range w.shards {
		if r.id.Stripe > 1 {
			n++
		}
	}
	return n
}

// prefill extends the open extent with zeros, unless space is short. Their amount follows the recent small batches, so
// an occasional one among large batches causes few.
func (w *writer) prefill() error {
	t := &w.tail
	n := min(4*t.smallBytes, prefillMax, w.d.cfg.ExtentBytes-t.written)
	if w.d.cfg.ReserveBytes > 0 {
		n = min(n, w.spaceLeft)
	}
	if n -= n % sectorBytes; n < prefillMin {
		return nil
	}
	w.spaceLeft -= n
	zeros := make([][]byte, n/sectorBytes)
	for i := range zeros {
		zeros[i] = padding[:]
	}
	written, err := w.cur.file.WriteV(t.written, zeros)
	t.written += written
	if vfsx.IsNoSpace(err) || vfsx.IsShortage(err) {
		t.smallBytes = 0
		return nil // the batch itself is complete
	}
	return err
}

// freePrefill frees the zeros between the last frame of an extent, which ends at size, and the end of its file. If that
// fails, they occupy their space until the extent is deleted.
func freePrefill(f vfsx.File, size, fileSize int64) {
	if from := roundUp(size, sectorBytes); from < fileSize {
		_ = f.PunchHole(from, fileSize-from)
	}
}
