package compress

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/klauspost/compress/zstd"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// RawLength is Found for a chunk in memory. It returns 0 unless the chunk is shorter than its contents.
func RawLength(chunk []byte) int64 {
	length := int64(len(chunk))
	raw, _, _ := Found(length, func(off, n int64) ([]byte, error) { return chunk[off : off+n], nil }) // this read cannot fail
	if raw <= length {
		return 0
	}
	return raw
}

// EndsWithTable reports whether data ends like a compressed chunk.
func EndsWithTable(data []byte) bool {
	return len(data) >= tableFoot && binary.LittleEndian.Uint32(data[len(data)-4:]) == seekableMagic
}

// Expand writes the contents of a compressed chunk to dst. Errors: Corrupt, which also wraps those of dst.
func Expand(dst io.Writer, chunk []byte) error {
	dec, err := zstd.NewReader(bytes.NewReader(chunk), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(metapb.FrameBytesMax))
	if err != nil {
		return errs.Wrap(errs.Other, "compress", "decoder", err)
	}
	defer dec.Close()
	if _, err := dec.WriteTo(dst); err != nil {
		return errs.Wrap(errs.Corrupt, "compress.decode", "", err)
	}
	return nil
}
