package sigv4

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"
)

// TestSignedChunksVerifyUnlessChanged: ChunkReader returns what ChunkWriter has encoded, however it was split into
// writes. It rejects a body that was changed or cut off.
func TestSignedChunksVerifyUnlessChanged(t *testing.T) {
	v, keys := NewVerifier(), Keys{AccessKey: "AKIAONE", SecretKey: "its secret"}
	for _, size := range []int{0, 1, 15, 16, signedChunkBytes - 1, signedChunkBytes, signedChunkBytes + 1, 3*signedChunkBytes + 4096} {
		data := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		for _, piece := range []int{1000, signedChunkBytes, signedChunkBytes + 1, 1 << 20} {
			r := &Request{Method: "POST", Path: "/bucket", Query: "replica=put", Host: "localhost", Header: http.Header{}}
			length, encoder := v.SignChunks(r, keys, "us-east-1", time.Unix(1_800_000_000, 0), int64(size))
			var body bytes.Buffer
			w := encoder(&body)
			for p := range slices.Chunk(data, piece) {
				if n, err := w.Write(p); n != len(p) || err != nil {
					t.Fatalf("Write = %d, %v, want %d", n, err, len(p))
				}
			}
			if err := w.Close(); err != nil || int64(body.Len()) != length {
				t.Fatalf("%d bytes in pieces of %d: announced %d, wrote %d: %v", size, piece, length, body.Len(), err)
			}
			r.ContentLength = length
			a, _, refused := Parse(r)
			if refused != nil {
				t.Fatalf("cannot parse the signed request: %v", refused)
			}
			seed, refused := v.Check(r, &a, keys.SecretKey)
			if refused != nil {
				t.Fatalf("got %v, want a valid signature", refused)
			}
			read := func(b []byte) ([]byte, error) { return io.ReadAll(NewChunkReader(bytes.NewReader(b), a.Payload, seed)) }
			if got, err := read(body.Bytes()); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%d bytes in pieces of %d: read %d: %v", size, piece, len(got), err)
			}
			for _, at := range []int{20, body.Len() / 2, body.Len() - 10} {
				changed := bytes.Clone(body.Bytes())
				changed[at] ^= 1
				if _, err := read(changed); err == nil {
					t.Errorf("%d bytes: a change at byte %d is accepted", size, at)
				}
				if _, err := read(body.Bytes()[:at]); err == nil {
					t.Errorf("%d bytes: an end at byte %d is accepted", size, at)
				}
			}
		}
	}
}
