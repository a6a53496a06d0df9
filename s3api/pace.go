package s3api

import (
	"context"
	"time"

	"cairn/storage/chunkio"
	"cairn/storage/chunkio/crypt"
)

// lastDownload is the previous download on a connection with HTTP/1, whose requests follow each other.
type lastDownload struct {
	began time.Time
	bytes int64
}

type lastDownloadKey struct{}

// lastDownload returns nil if requests of the connection can overlap, or if the server does not use ConnContext.
func (q *request) lastDownload() *lastDownload {
	if q.r.ProtoMajor != 1 || q.isSubrequest {
		return nil
	}
	last, _ := q.r.Context().Value(lastDownloadKey{}).(*lastDownload)
	return last
}

// downloadContext returns the context for reading an object, and notes whether the client has proven fast. The time
// until its next request counts, because buffers accept the end of a response long before the client has it.
func (q *request) downloadContext() context.Context {
	ctx, last := crypt.Caching(q.r.Context()), q.lastDownload()
	if last == nil {
		return ctx
	}
	q.provenFast = last.bytes >= 2*pieceBytes && isFast(last.bytes, last.began)
	if *last = (lastDownload{}); !q.provenFast {
		return ctx
	}
	return chunkio.ToFastClient(ctx)
}

// noteDownload records a complete download for downloadContext.
func (q *request) noteDownload() {
	if last := q.lastDownload(); last != nil {
		*last = lastDownload{began: q.began, bytes: q.bytesOut}
	}
}

// isFast reports whether this many bytes since then are at least fastRate.
func isFast(bytes int64, since time.Time) bool {
	return float64(bytes) >= fastRate*time.Since(since).Seconds()
}
