package sigv4

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"cairn/test/testkit/seed"
)

// readerFunc is an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// A large buffer is filled with few reads of the source, each of which is a system
// call in a server.
func TestReadsAcrossChunksNeedFewSystemCalls(t *testing.T) {
	data := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{2}).Read(data)
	src, reads := bytes.NewReader(signedBody(data, []int{64 << 10}, nil)), 0
	c := NewChunkReader(readerFunc(func(p []byte) (int, error) { reads++; return src.Read(p) }), PayloadSigned, testSeed())
	got := make([]byte, len(data))
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, data) || reads > 5 {
		t.Errorf("%d reads for 16 chunks, %v", reads, err)
	}
}

// A body, valid or not, has the same result whether it arrives byte by byte or in
// larger pieces, and whatever the size of the caller's buffer.
func TestFramingInAnyPiecesGivesTheSameResult(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 3))
	data := make([]byte, 3000)
	_, _ = rand.NewChaCha8([32]byte{3}).Read(data)
	decode := func(src io.Reader, p Payload, buffer int) string {
		c := NewChunkReader(src, p, testSeed())
		var got bytes.Buffer
		if _, err := io.CopyBuffer(struct{ io.Writer }{&got}, c, make([]byte, buffer)); err != nil {
			return err.Error()
		}
		return fmt.Sprint(got.String(), c.Trailers())
	}
	for range 1000 {
		payload, size := PayloadSigned, 1+rnd.IntN(1000)
		body := signedBody(data, []int{size, 20 + rnd.IntN(1000)}, nil)
		if rnd.IntN(2) == 0 { // with leading zeros, long extensions and a long trailer
			payload, body = PayloadUnsignedTrailer, nil
			for rest := data; len(rest) > 0; rest = rest[min(len(rest), size+20):] {
				part := rest[:min(len(rest), size+20)]
				body = fmt.Appendf(body, "%08x;%s\r\n%s\r\n", len(part), strings.Repeat("e", []int{0, 498 + rnd.IntN(5)}[rnd.IntN(2)]), part)
			}
			body = fmt.Appendf(body, "000\r\nx-amz-checksum-crc32:%s\r\n\r\n", strings.Repeat("A", rnd.IntN(1000)))
		}
		switch at := rnd.IntN(len(body)); rnd.IntN(4) {
		case 0:
			body = body[:at]
		case 1: // near the framing
			body[min(len(body)-1, at+max(0, bytes.Index(body[at:], []byte("\r\n")))+rnd.IntN(6))] = "0\r\n;x"[rnd.IntN(5)]
		}
		want := decode(iotest.OneByteReader(bytes.NewReader(body)), payload, 1)
		src := bytes.NewReader(body)
		for name, r := range map[string]io.Reader{
			"at once":     bytes.NewReader(body),
			"with io.EOF": iotest.DataErrReader(bytes.NewReader(body)),
			"in pieces":   readerFunc(func(p []byte) (int, error) { return src.Read(p[:min(len(p), 1+rnd.IntN(2000))]) }),
		} {
			if got := decode(r, payload, 1+rnd.IntN(8000)); got != want {
				t.Fatalf("%s: %.80q, but byte by byte %.80q, for %q", name, got, want, body)
			}
		}
	}
}
