package server

import (
	"context"

	"cairn/cluster/meta/sysstate"
	"cairn/server/admin"
	"cairn/server/console/links"
)

func (s *Server) newLinkStore() *links.Store {
	return links.New(links.Config{Meta: s.core.Meta, Sessions: s.finder, Now: s.env.Now, Time: s.core.Groups.Time})
}

// linkHandlers work without a console too, because another node may have one.
func (s *Server) linkHandlers() []admin.Handler {
	return []admin.Handler{admin.CountLinks.Handle(s.countLinks), admin.RevokeLinks.Handle(s.revokeLinks)}
}

func (s *Server) countLinks(ctx context.Context, bucket string) (out admin.BucketLinks, err error) {
	err = s.core.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		_, err := r.BucketByName(bucket)
		return err
	})
	if err != nil {
		return out, err
	}
	if out.OtherSite, _, err = s.core.Failover.MirrorPeer(ctx); err != nil {
		return out, err
	}
	all, err := s.newLinkStore().OfBucket(ctx, bucket)
	for _, l := range all {
		out.Links++
		if l.Suspended {
			out.Suspended++
		}
	}
	return out, err
}

func (s *Server) revokeLinks(ctx context.Context, bucket string) (admin.BucketLinks, error) {
	ended, err := s.countLinks(ctx, bucket)
	if err != nil {
		return ended, err
	}
	return ended, s.newLinkStore().RevokeBucket(ctx, bucket)
}
