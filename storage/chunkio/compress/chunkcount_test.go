package compress

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/test/testkit"
)

// countingChunks makes one chunk of each write, and records how many other chunks the writes expect.
type countingChunks struct {
	Chunks
	others []int
}

func (c *countingChunks) Write(_ context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	c.others = append(c.others, req.OtherChunks)
	n, err := io.Copy(io.Discard, req.Body)
	return []*metapb.ChunkRef{{Length: uint64(n)}}, err
}

func TestEachPieceKnowsTheOtherChunksOfItsRow(t *testing.T) {
	below := &countingChunks{}
	p, err := New(Config{Chunks: below})
	testkit.Must(t, err)
	p.pieces = frameBytes
	const size = 3 * frameBytes
	noise, text := io.LimitReader(rand.NewChaCha8([32]byte{}), 2*frameBytes), bytes.NewReader(make([]byte, frameBytes))
	_, err = p.Write(t.Context(), chunkio.WriteRequest{Class: storage.Glacier, Size: size, Body: io.MultiReader(noise, text), OtherChunks: 10})
	testkit.Must(t, err)
	if want := []int{11, 12, 12}; !slices.Equal(below.others, want) { // the earlier chunks, and one for the rest of the body
		t.Errorf("the pieces expect %v other chunks, want %v", below.others, want)
	}
}
