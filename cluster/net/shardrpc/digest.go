package shardrpc

import (
	"context"
	"crypto/sha256"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Digest implements storage.Remote.
func (s *store) Digest(ctx context.Context, id storage.ShardID, n int) (sum [sha256.Size]byte, err error) {
	s.wakeIfResting(ctx)
	if n > readBytesMax {
		return sum, errs.New(errs.NotImplemented, "shardrpc.digest", id.String(), "the shard is too long")
	}
	err = s.call(ctx, func(ctx context.Context, c nodepb.ShardsClient) error {
		m, err := c.Digest(ctx, s.readRequest(ctx, id, 0, n))
		if err == nil && copy(sum[:], m.Sha256) != len(sum) {
			return malformed("a digest")
		}
		return err
	})
	return sum, err
}

// Digest reads and verifies a shard for another node, and returns its hash.
func (s *Server) Digest(ctx context.Context, req *nodepb.ShardReadRequest) (*nodepb.ShardDigest, error) {
	buf, leave, err := s.load(ctx, req, false)
	if err != nil {
		return nil, err
	}
	defer leave()
	defer s.pool.Put(buf)
	sum := sha256.Sum256(*buf)
	return &nodepb.ShardDigest{Sha256: sum[:]}, nil
}
