package shardrpc

import (
	"context"

	"cairn/proto/nodepb"
	"cairn/storage"
)

// ListSums implements storage.ShardStore.
func (s *store) ListSums(ctx context.Context, pg storage.PGID, index uint8) (sums storage.ListSums, err error) {
	s.wakeIfResting(ctx)
	err = s.call(ctx, func(ctx context.Context, c nodepb.ShardsClient) error {
		m, err := c.ListSums(ctx, &nodepb.ShardListSumsRequest{Drive: s.drive[:], Pg: uint32(pg), Index: uint32(index)})
		if err != nil {
			return err
		}
		if len(m.Days) != len(m.Sums) {
			return malformed("the checksums of a list")
		}
		sums = make(storage.ListSums, len(m.Days))
		for i, day := range m.Days {
			sums[storage.BirthDay(day)] = m.Sums[i]
		}
		return nil
	})
	return sums, err
}

// ListSums calls ShardStore.ListSums for another node.
func (s *Server) ListSums(ctx context.Context, req *nodepb.ShardListSumsRequest) (*nodepb.ShardListSums, error) {
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return nil, err
	}
	defer leave()
	sums, err := store.ListSums(ctx, storage.PGID(req.Pg), uint8(req.Index))
	if err != nil {
		return nil, err
	}
	res := &nodepb.ShardListSums{}
	for day, sum := range sums {
		res.Days, res.Sums = append(res.Days, uint64(day)), append(res.Sums, sum)
	}
	return res, nil
}
