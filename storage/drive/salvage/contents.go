package salvage

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
)

// contents are the readable bytes of a chunk, decrypted. They are valid until the next chunk is read.
type contents struct {
	where  crypt.Where // of the chunk's beginning
	length int64       // including the missing bytes
	parts  []excerpt   // in order; exactly one if why is nil
	why    error       // of the first missing byte
}

// excerpt is a range of the contents of a chunk.
type excerpt struct {
	at   int64
	data []byte
}

// hasHead reports whether the beginning is readable. Without it, encrypted data can seem plain.
func (c *contents) hasHead() bool { return len(c.parts) > 0 && c.parts[0].at == 0 }

// mayBeCompressed reports whether the chunk ends like a compressed one, or cannot be read completely.
func (c *contents) mayBeCompressed() bool {
	return c.why != nil || compress.EndsWithTable(c.parts[0].data)
}

// isCut reports whether a chunk that begins at offset at ends where cairn divides uncompressed data into chunks.
func (c *contents) isCut(chunk *Chunk, at int64) bool {
	return chunk.Layout.Length%storage.ChunkAtUnit == 0 || (at+c.length)%storage.ChunkAtUnit == 0
}

// opener returns what decrypts the chunks of a write.
func (f *Found) opener(ctx context.Context, owner storage.Owner, chunks []Chunk, keys Keys) *crypt.Salvage {
	open := crypt.NewSalvage(owner, keys)
	if len(chunks) > 1 { // the key is at the beginning of a stream, whose chunks can have any order
		for i := range chunks {
			if head := f.readChunk(ctx, &chunks[i], 1); len(head.have) > 0 && head.have[0].from == 0 {
				open.Learn(head.data)
			}
		}
	}
	return open
}

// load reads a chunk, and decrypts each readable range in place.
func (f *Found) load(ctx context.Context, open *crypt.Salvage, chunk *Chunk) contents {
	stored := f.readChunk(ctx, chunk, chunk.Layout.Stripes())
	open.Learn(stored.data) // the key is authenticated, so it is usable even if the rest of its block is damaged
	out := contents{why: stored.why}
	end := int64(0)
	for _, r := range stored.have {
		r.from += -r.from & (storage.ChunkAtUnit - 1) // decryption can begin only where a chunk could
		if r.to < chunk.Layout.Length {
			r.to -= r.to % metapb.SegmentBytes
		}
		if r.from >= r.to {
			continue
		}
		open.Skip(r.from - end)
		end = r.to
		plain := bytes.NewBuffer(stored.data[r.from:r.from])
		opened := open.Chunk(plain)
		_, err := opened.Write(stored.data[r.from:r.to])
		if err == nil {
			err = opened.Close()
		}
		out.why = cmp.Or(err, out.why)
		if plain.Len() == 0 {
			break
		}
		where := opened.Where()
		out.where = where.Before(r.from)
		out.parts = append(out.parts, excerpt{out.where.Opened(r.from), plain.Bytes()})
	}
	if len(out.parts) == 0 {
		out.why = cmp.Or(out.why, errors.New("a chunk is empty"))
	}
	out.length = out.where.Opened(chunk.Layout.Length)
	return out
}
