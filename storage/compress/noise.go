package compress

import (
	"bytes"
	"io"
	"slices"

	estimate "github.com/klauspost/compress"
	"github.com/klauspost/compress/s2"

	"cairn/storage/chunkio"
)

const (
	aheadBytes  = 4 * frameBytes // so much must look like noise before the rest of a piece is given up
	sampleBytes = 4 << 10        // at the end of a frame, for the frequencies of its bytes
)

// skipNoise writes the body uncompressed up to the first frame that may shrink. If there is none in aheadBytes, it
// writes most bytes. It uses the memory that is reserved for compression.
func (w *writer) skipNoise(most int64) error {
	w.raw, w.back, w.coded = nil, nil, nil
	var ahead []byte
	if w.req.Size < frameBytes {
		ahead = make([]byte, most)
	} else {
		mem := w.plane.aheads.Get().(*[aheadBytes]byte)
		defer w.plane.aheads.Put(mem)
		ahead = mem[:min(most, aheadBytes)]
	}
	unseen := chunkio.WriteRequest{Owner: w.req.Owner, Size: w.req.Size, Body: w.req.Body} // Tee and Digest get the bytes later
	var noise int64
	for frame := range slices.Chunk(ahead, frameBytes) {
		if err := unseen.ReadNext(frame, w.read+noise); err != nil {
			return err
		}
		if w.promising = mayShrink(frame); w.promising {
			w.req.Body = io.MultiReader(bytes.NewReader(bytes.Clone(frame)), w.req.Body)
			most = noise
			break
		}
		noise += int64(len(frame))
	}
	if most == 0 {
		return nil
	}
	return w.passOn(ahead[:noise], most)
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
