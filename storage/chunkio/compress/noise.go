package compress

import (
	"bytes"
	"io"
	"net"
	"slices"

	estimate "github.com/klauspost/compress"
	"github.com/klauspost/compress/s2"

	"cairn/storage/chunkio"
)

const (
	aheadBytes  = 4 * frameBytes // a body is read ahead in blocks of this size
	sampleBytes = 4 << 10        // at the end of a frame, for the frequencies of its bytes
	dullPieces  = 2              // after as much noise in a row as this many pieces have, only the first block of a piece is examined
)

// skipNoise writes the body uncompressed up to the first frame that may shrink, and at most most bytes. It keeps what it
// has examined in memory. If that runs out, the piece ends early.
func (w *writer) skipNoise(most int64) error {
	w.raw, w.back, w.coded = nil, nil, nil // the first block takes their place in the budget
	examined := most
	if w.dull >= dullPieces*w.pieceMax {
		examined = min(most, aheadBytes)
	}
	var noise net.Buffers
	var length int64
	for length < examined && !w.promising {
		if length > 0 {
			if !w.plane.writing.TryAcquire(aheadBytes) {
				most = length
				break
			}
			defer w.plane.writing.Release(aheadBytes)
		}
		block, free := w.newBlock(min(examined-length, aheadBytes))
		defer free()
		n, err := w.readNoise(block, w.read+length)
		if err != nil {
			return err
		}
		noise = append(noise, block[:n])
		length += int64(n)
	}
	w.dull += most
	if w.promising {
		w.dull, most = 0, length
	}
	if most == 0 {
		return nil
	}
	return w.passOn(io.MultiReader(&noise, w.req.Body), most)
}

// newBlock returns memory for n bytes, at most aheadBytes.
func (w *writer) newBlock(n int64) (block []byte, free func()) {
	if w.req.Size < frameBytes { // the writer has reserved less than a whole block
		return make([]byte, n), func() {}
	}
	mem := w.plane.aheads.Get().(*[aheadBytes]byte)
	return mem[:n], func() { w.plane.aheads.Put(mem) }
}

// readNoise reads frames into block, from the offset at of the body on, and returns how many bytes of them are noise. It
// stops at a frame that may shrink, and returns that to the body.
func (w *writer) readNoise(block []byte, at int64) (n int, err error) {
	unseen := chunkio.WriteRequest{Owner: w.req.Owner, Size: w.req.Size, Body: w.req.Body} // Tee and Digest get the bytes later
	for frame := range slices.Chunk(block, frameBytes) {
		if err := unseen.ReadNext(frame, at+int64(n)); err != nil {
			return 0, err
		}
		if w.promising = mayShrink(frame); w.promising {
			w.req.Body = io.MultiReader(bytes.NewReader(bytes.Clone(frame)), w.req.Body)
			break
		}
		n += len(frame)
	}
	return n, nil
}

// mayShrink estimates whether compressing a frame pays, at a small fraction of the cost. Like zstd, it looks for uneven
// frequencies of bytes, and for repetitions.
func mayShrink(frame []byte) bool {
	sample := frame[max(0, len(frame)-sampleBytes):]
	if entropy := estimate.ShannonEntropyBits(sample) / 8; entropy < len(sample)-len(sample)/20 {
		return true
	}
	size := s2.EstimateBlockSize(frame) // negative if nothing is saved
	return size >= 0 && pays(int64(len(frame)), int64(size))
}
