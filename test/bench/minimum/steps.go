//go:build linux

package main

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"net"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/codec/checksum"
	"cairn/storage/codec/erasure"
	"cairn/storage/codec/widegcm"
)

const (
	mib        = 1 << 20
	chunkBytes = 64 << 10  // of a signed body
	pieceBytes = 256 << 10 // of one system call
	calls      = 128       // in one round; the file has this many MiB, which is more than the processor's cache
	rounds     = 7
)

// cost returns the CPU time of step in microseconds, in the fastest of several rounds. The first error of step is kept
// in err.
func cost(err *error, step func(call int) error) float64 {
	return costOn(unix.CLOCK_THREAD_CPUTIME_ID, err, step)
}

func costOn(clock int32, err *error, step func(call int) error) float64 {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	now := func() time.Duration {
		var t unix.Timespec
		_ = unix.ClockGettime(clock, &t) // every Linux has these clocks
		return time.Duration(t.Nano())
	}
	best := time.Duration(math.MaxInt64)
	for range rounds {
		began := now()
		for call := 0; call < calls && *err == nil; call++ {
			*err = step(call)
		}
		best = min(best, now()-began)
	}
	return float64(best) / float64(time.Microsecond) / calls
}

func measure(dir string) (c costs, err error) {
	data := make([]byte, mib)
	for i := range data {
		data[i] = byte(i) // untouched pages would all be the same page
	}
	err = errors.Join(c.hashes(data), c.cipher(data), c.erasure(data), c.files(dir, data), c.connection(data))
	return c, err
}

func (c *costs) hashes(data []byte) (err error) {
	chunks := slices.Collect(slices.Chunk(data, chunkBytes))
	sums := make([][sha256.Size]byte, len(chunks))
	c.sha256 = cost(&err, func(int) error { checksum.SHA256Each(sums, chunks); return nil })
	table := crc32.MakeTable(crc32.Castagnoli)
	c.crc = cost(&err, func(int) error {
		for block := range slices.Chunk(data, storage.BlockBytes) {
			crc32.Checksum(block, table)
		}
		return nil
	})
	md5 := func(uploads int) float64 {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // free cores would be used instead of lanes
		var all checksum.Digests
		hashes := make([]*checksum.Digest, uploads)
		for i := range hashes {
			hashes[i] = all.New(math.MaxInt64, false)
		}
		return costOn(unix.CLOCK_PROCESS_CPUTIME_ID, &err, func(int) error { // other goroutines compute the hashes
			for i, h := range hashes {
				h.Add(data[i*mib/uploads:][:mib/uploads])
			}
			for _, h := range hashes {
				h.Settle(math.MaxInt64)
			}
			return nil
		})
	}
	c.md5Few, c.md5Many = md5(4), md5(16)
	return err
}

func (c *costs) cipher(data []byte) error {
	block, err := aes.NewCipher(data[:32])
	if err != nil {
		return err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return err
	}
	nonce, plain := data[:aead.NonceSize()], data[:metapb.SegmentBytes]
	sealed, opened := aead.Seal(nil, nonce, plain, nil), make([]byte, len(plain))
	const segments = mib / metapb.SegmentBytes
	c.seal = segments * cost(&err, func(int) error { aead.Seal(sealed[:0], nonce, plain, nil); return nil })
	wide := widegcm.Widen(aead, data[:32])
	c.sealWide = segments * cost(&err, func(int) error { wide.Seal(sealed[:0], nonce, plain, nil); return nil })
	c.open = segments * cost(&err, func(int) error { _, err := wide.Open(opened[:0], nonce, sealed, nil); return err })
	return err
}

func (c *costs) erasure(data []byte) error {
	codec, err := new(erasure.Codecs).For(storage.Scheme{K: 3, M: 3})
	if err != nil {
		return err
	}
	stripe := make([]byte, codec.BufferLen(mib))
	copy(stripe, data)
	c.coding = cost(&err, func(int) error { _, err := codec.Encode(stripe, mib, nil); return err })
	return err
}

func (c *costs) files(dir string, data []byte) error {
	f, err := os.CreateTemp(dir, "cairn-minimum-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	c.write = cost(&err, func(call int) error {
		if call == 0 { // an append needs new pages
			if err := f.Truncate(0); err != nil {
				return err
			}
		}
		_, err := f.WriteAt(data, int64(call)*mib)
		return err
	})
	piece := make([]byte, pieceBytes)
	c.read = cost(&err, func(call int) (err error) {
		for at := 0; at < mib && err == nil; at += pieceBytes {
			_, err = f.ReadAt(piece, int64(call*mib+at))
		}
		return err
	})
	return err
}

func (c *costs) connection(data []byte) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	out, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return err
	}
	in, err := listener.Accept()
	if err != nil {
		return errors.Join(err, out.Close())
	}
	sent := make(chan error)
	go func() {
		var err error
		c.send = mib / pieceBytes * cost(&err, func(int) error { _, err := out.Write(data[:pieceBytes]); return err })
		sent <- errors.Join(err, out.Close())
	}()
	piece := make([]byte, pieceBytes)
	c.receive = mib / pieceBytes * cost(&err, func(int) error { _, err := io.ReadFull(in, piece); return err })
	return errors.Join(err, in.Close(), <-sent)
}
