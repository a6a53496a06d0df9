package sigv4

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"cairn/test/testkit/tier"
)

func testSeed() Seed {
	a := &Auth{AccessKey: "KEY", Date: "20260102", Region: "us-east-1", Service: "s3"}
	return Seed{key: newSigningKey("secret", a), timestamp: "20260102T000000Z", scope: "20260102/us-east-1/s3/aws4_request"}
}

// signedBody returns data in chunks with these sizes, of which the last one is repeated. change can damage the
// signature or the data of a chunk.
func signedBody(data []byte, sizes []int, change func(i int, signature, data []byte)) []byte {
	c := &ChunkReader{seed: testSeed()}
	var out []byte
	for i := 0; ; i++ {
		n := min(len(data), sizes[min(i, len(sizes)-1)])
		sum := sha256.Sum256(data[:n])
		b := c.chainedString("AWS4-HMAC-SHA256-PAYLOAD\n")
		b = append(append(b, emptySHA256+"\n"...), hex.EncodeToString(sum[:])...)
		c.seed.key.appendSignature(c.seed.signature[:0], b)
		sig, part := bytes.Clone(c.seed.signature[:]), bytes.Clone(data[:n])
		if change != nil {
			change(i, sig, part)
		}
		out = append(fmt.Appendf(out, "%x;chunk-signature=%s\r\n", n, sig), part...)
		out = append(out, "\r\n"...)
		if data = data[n:]; n == 0 {
			return out
		}
	}
}

// readLater reads a body into buffers of this length. With see, each buffer is passed to Saw when it is full, as with
// stripes.
func readLater(body []byte, size, buffer int, see bool) ([]byte, error) {
	c := NewChunkReader(bytes.NewReader(body), PayloadSigned, testSeed())
	if !c.Later() {
		return nil, errors.New("nothing to prove")
	}
	var got []byte
	buf := make([]byte, buffer)
	for len(got) < size {
		p := buf[:min(buffer, size-len(got))]
		if _, err := io.ReadFull(c, p); err != nil {
			return got, err
		}
		if see {
			c.Saw(p)
		}
		got = append(got, p...)
	}
	if n, err := c.Read(buf); n > 0 || err != io.EOF {
		return got, err
	}
	return got, nil
}

// TestLater: with Later, chunks of any size return the same data, and every error is found before the end.
func TestLater(t *testing.T) {
	tier.CI(t)
	rng := rand.New(rand.NewPCG(4, 4))
	for _, sizes := range [][]int{{65536}, {8192}, {100}, {65536, 100, 100, 70000, 65536}, {1 << 20}, {5_000_000}, {8191, 8192, 8193}} {
		for _, size := range []int{1, 100, 65536, 1 << 20, 1<<20 + 1, 2_700_000} {
			data := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{1}).Read(data)
			buffer := []int{64 << 10, 1 << 20}[rng.IntN(2)]
			name := fmt.Sprintf("chunks of %v, %d bytes in buffers of %d", sizes, size, buffer)
			if got, err := readLater(signedBody(data, sizes, nil), size, buffer, true); err != nil || !bytes.Equal(got, data) {
				t.Fatalf("%s: %d bytes, %v", name, len(got), err)
			}
			frames := 0
			signedBody(data, sizes, func(i int, _, _ []byte) { frames = i })
			at := rng.IntN(frames)
			for what, spoil := range map[string]func(sig, data []byte){
				"signature": func(sig, _ []byte) { sig[rng.IntN(64)] ^= 1 },
				"data":      func(_, data []byte) { data[rng.IntN(len(data))] ^= 1 },
			} {
				body := signedBody(data, sizes, func(i int, sig, data []byte) {
					if i == at {
						spoil(sig, data)
					}
				})
				var e *Error
				if _, err := readLater(body, size, buffer, true); !errors.As(err, &e) || e.Code != "SignatureDoesNotMatch" {
					t.Fatalf("%s, a wrong %s in frame %d: %v", name, what, at, err)
				}
			}
		}
	}
	data := make([]byte, 100_000)
	if _, err := readLater(signedBody(data, []int{65536}, nil), len(data), 1<<20, false); err == nil || err == io.EOF {
		t.Errorf("chunks that were never seen: %v", err)
	}
}
