package shardrpc

import (
	"context"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// syncProbesMax is the number of shards that SyncChunk looks for at a time on a node of an earlier release.
const syncProbesMax = 32

// SyncChunk implements storage.ChunkSyncer. It does not wait for the limits of reads or appends, because each write has
// at most one call for a drive.
func (s *store) SyncChunk(ctx context.Context, last storage.ShardID) error {
	ctx, cancel := context.WithTimeout(ctx, queueTimeouts*s.peer.client.cfg.AppendTimeout)
	defer cancel()
	c, err := s.control()
	if err == nil {
		_, err = c.SyncChunk(ctx, &nodepb.ShardSyncRequest{Drive: s.drive[:], Last: toID(last)})
	}
	err = callError(err)
	if unknown := errs.Is(err, errs.NotImplemented) || rpc.IsTransport(err) && errs.Is(err, errs.Unavailable); !unknown {
		return err
	}
	// A node before 0.6.0 syncs every append. But the error does not prove that such a node took the shards, so look for
	// them: in every release, reads find only durable shards.
	probes, ctx := errgroup.WithContext(ctx)
	probes.SetLimit(syncProbesMax)
	for stripe := range int(last.Stripe) + 1 {
		id := last
		id.Stripe = uint16(stripe)
		probes.Go(func() error { return s.ReadAt(ctx, id, 0, nil) })
	}
	return probes.Wait()
}

// SyncChunk calls storage.ChunkSyncer for another node.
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
	syncer, ok := store.(storage.ChunkSyncer)
	if !ok {
		return nil, errs.New(errs.NotImplemented, "shardrpc.sync", last.String(), "the drive syncs every append")
	}
	return &nodepb.ShardSyncResponse{}, syncer.SyncChunk(ctx, last)
}
