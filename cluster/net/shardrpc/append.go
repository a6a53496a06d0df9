package shardrpc

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// appendCall is one append in progress. finish is called once, when there is a result and the payload is no longer in
// use.
type appendCall struct {
	store    *store
	header   storage.ShardHeader
	payload  []byte
	finish   func(error)
	transfer *transfer

	// Guarded by the appender's mu.
	number   uint64
	deadline time.Time
}

// end reports the result. The lane must no longer read the payload.
func (c *appendCall) end(err error) {
	c.store.appends.leave(c.transfer, err)
	c.finish(err)
}

// AppendAsync implements storage.ShardStore. It calls done when the response has arrived or the lane has ended.
func (s *store) AppendAsync(h storage.ShardHeader, payload []byte, done func(error)) {
	if err := checkAppend(&h, payload); err != nil {
		done(err)
		return
	}
	t, err := s.appends.try(len(payload))
	if err != nil {
		done(err)
		return
	}
	s.send(t, h, payload, done)
}

func checkAppend(h *storage.ShardHeader, payload []byte) error {
	if len(payload) == 0 || len(payload) > payloadBytesMax || len(h.Owner.Key) > storage.KeyBytesMax {
		return errs.Newf(errs.InvalidArgument, "shardrpc.append", h.ID.String(), "a shard of %d bytes, a key of %d", len(payload), len(h.Owner.Key))
	}
	return nil
}

// send starts an append that has passed the gates.
func (s *store) send(t *transfer, h storage.ShardHeader, payload []byte, finish func(error)) {
	c := &appendCall{store: s, header: h, payload: payload, finish: finish, transfer: t}
	s.peer.appender(c).enqueue(c)
}

// Append implements storage.ShardStore. While the drive or its node returns Busy, it waits and retries until ctx ends.
func (s *store) Append(ctx context.Context, h storage.ShardHeader, payload []byte, done func()) error {
	if done == nil {
		done = func() {}
	}
	if err := checkAppend(&h, payload); err != nil {
		done()
		return err
	}
	backoff := retry.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}
	for {
		err, mine := s.appendOnce(ctx, h, payload, done)
		if !mine {
			return err
		}
		if pause := backoff.Next(); errs.Is(err, errs.Busy) && retry.Sleep(ctx, pause/2+rand.N(pause)) {
			continue
		}
		done()
		return err
	}
}

// appendOnce makes one attempt. If mine is false, the payload is still in use, and done is called later.
func (s *store) appendOnce(ctx context.Context, h storage.ShardHeader, payload []byte, done func()) (err error, mine bool) {
	t, err := s.appends.enter(ctx, len(payload))
	if err != nil {
		return err, true
	}
	answer := make(chan error, 1)
	var left atomic.Bool // set by both the leaving caller and the response; the second one calls done or uses the result
	s.send(t, h, payload, func(err error) {
		answer <- err
		if left.Swap(true) {
			done()
		}
	})
	select {
	case err := <-answer:
		return err, true
	case <-ctx.Done():
	}
	if left.Swap(true) {
		return <-answer, true
	}
	return ended(ctx), false
}
