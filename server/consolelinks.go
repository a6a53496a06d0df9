package server

import (
	"context"

	"cairn/s3api/auth/sigv4"
	"cairn/server/console/links"
	"cairn/storage/base/errs"
)

// heldLinks keeps users from managing share links while their access may have been revoked. Unlike the other requests of
// the console, these pass through no API that checks it.
type heldLinks struct {
	*links.Store
	server *Server
}

// List implements console.Links.
func (h heldLinks) List(ctx context.Context, by sigv4.Keys, scope links.Scope) ([]links.Link, error) {
	if err := h.checkHold(ctx, by); err != nil {
		return nil, err
	}
	return h.Store.List(ctx, by, scope)
}

// Revoke implements console.Links.
func (h heldLinks) Revoke(ctx context.Context, by sigv4.Keys, scope links.Scope, id string) error {
	if err := h.checkHold(ctx, by); err != nil {
		return err
	}
	return h.Store.Revoke(ctx, by, scope, id)
}

func (h heldLinks) checkHold(ctx context.Context, by sigv4.Keys) error {
	s := h.server
	found, err := s.finder.Find(ctx, by.AccessKey, by.Token, s.env.Now())
	if err != nil {
		return err
	}
	if err = s.core.Failover.CheckCaller(ctx, found.Account); errs.Is(err, errs.AccessDenied) { // that would sign the user out
		return errs.New(errs.Unavailable, "", "", "this store may have outdated users, so share links wait for 'cairn confirm'")
	}
	return err
}
