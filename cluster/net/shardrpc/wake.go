package shardrpc

import (
	"context"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage"
)

// wakeMargin is added to storage.WakeTimeout for the network.
const wakeMargin = 2 * time.Second

// Wake implements storage.ShardStore.
func (s *store) Wake(ctx context.Context, cause storage.WakeCause) error {
	ctx, cancel := context.WithTimeout(ctx, storage.WakeTimeout+wakeMargin)
	defer cancel()
	c, err := s.control()
	if err == nil {
		_, err = c.Wake(ctx, &nodepb.ShardWakeRequest{Drive: s.drive[:], Behind: cause != storage.WakeClient})
	}
	return callError(err)
}

// wakeIfResting must precede the deadline of a call that needs the disk. That call then reports any error.
func (s *store) wakeIfResting(ctx context.Context) {
	if resting := s.peer.client.cfg.Resting; resting != nil && resting(s.drive) {
		_ = s.Wake(ctx, storage.WakeBackground) // the data path of clients has begun the wake already
	}
}

// Wake calls ShardStore.Wake for another node.
func (s *Server) Wake(ctx context.Context, req *nodepb.ShardWakeRequest) (*nodepb.ShardWakeResponse, error) {
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return nil, err
	}
	defer leave()
	cause := storage.WakeClient
	if req.Behind {
		cause = storage.WakeBackground
	}
	return &nodepb.ShardWakeResponse{}, store.Wake(ctx, cause)
}
