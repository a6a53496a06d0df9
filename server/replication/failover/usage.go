package failover

import (
	"context"

	"cairn/proto/sitepb"
)

// MirrorPeer implements usage.Peer.
func (s *Service) MirrorPeer(ctx context.Context) (site string, secondary bool, err error) {
	role, _, err := s.role(ctx)
	if err != nil || !role.active() {
		return "", false, err
	}
	return role.Site, role.isSecondaryOf(role.Peer), nil
}

// FetchUsage implements usage.Peer.
func (s *Service) FetchUsage(ctx context.Context, site, after string, hash []byte) ([]*sitepb.Item, error) {
	in, out := &sitepb.ApplyRequest{Store: s.self(), Items: []*sitepb.Item{{Key: after, Value: hash}}}, &sitepb.ApplyRequest{}
	reply, err := s.callWithFence(ctx, site, sitepb.CallUsage, in, out)
	if err == nil && reply == nil {
		return nil, wrongStoreError(site)
	}
	return out.Items, err
}

func (s *Service) serveUsage(ctx context.Context, in *sitepb.ApplyRequest) (*sitepb.ApplyRequest, error) {
	switch role, _, err := s.role(ctx); {
	case err != nil:
		return nil, err
	case len(in.Items) != 1:
		return nil, malformedError()
	case !role.active() || role.Peer != in.Store:
		return nil, refuse("this store does not replicate as a whole with the calling one")
	}
	items, err := s.cfg.UsagePage(ctx, in.Items[0].Key, in.Items[0].Value)
	return &sitepb.ApplyRequest{Items: items}, err
}
