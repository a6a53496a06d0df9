package shardrpc

import (
	"context"

	"cairn/proto/nodepb"
	"cairn/storage"
)

// SyncChunk implements storage.ShardStore. It does not wait for the limits of reads or appends, because each write has
// at most one call for a drive.
func (s *store) SyncChunk(ctx context.Context, last storage.ShardID) error {
	ctx, cancel := context.WithTimeout(ctx, queueTimeouts*s.peer.client.cfg.AppendTimeout)
	defer cancel()
	c, err := s.control()
	if err == nil {
		_, err = c.SyncChunk(ctx, &nodepb.ShardSyncRequest{Drive: s.drive[:], Last: toID(last)})
	}
	return callError(err)
}

// SyncChunk calls ShardStore.SyncChunk for another node.
func (s *Server) SyncChunk(ctx context.Context, req *nodepb.ShardSyncRequest) (*nodepb.ShardSyncResponse, error) {
	last, err := fromID(req.Last)
	if err != nil {
		return nil, err
	}
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return nil, err
	}
	defer leave()
	return &nodepb.ShardSyncResponse{}, store.SyncChunk(ctx, last)
}
