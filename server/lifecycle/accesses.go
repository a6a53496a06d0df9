package lifecycle

import (
	"context"
	"time"

	"cairn/s3api/objects"
)

// AccessFlusher is the worker that records which versions in INTELLIGENT_TIERING were read on this node.
type AccessFlusher struct{ Objects *objects.Store }

// Name returns the name of the worker.
func (AccessFlusher) Name() string { return "accesses" }

// Step implements worker.Worker.
func (f AccessFlusher) Step(ctx context.Context) (int64, bool, error) {
	n, more, err := f.Objects.FlushAccesses(ctx)
	return int64(n), more, err
}

// accessesWait limits the time for recording the last accesses when the process ends.
const accessesWait = 2 * time.Second

// Flush records the accesses since the last step of the worker.
func (f AccessFlusher) Flush() {
	ctx, cancel := context.WithTimeout(context.Background(), accessesWait)
	defer cancel()
	for more, err := true, error(nil); more && err == nil; {
		_, more, err = f.Objects.FlushAccesses(ctx)
	}
}
