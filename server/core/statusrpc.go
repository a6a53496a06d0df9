package core

import (
	"context"

	"cairn/proto/nodepb"
	"cairn/server/recovery/checker"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// SetAside implements nodepb.StatusServer.
func (s lookServer) SetAside(_ context.Context, req *nodepb.SetAsideRequest) (*nodepb.SetAsideResponse, error) {
	return &nodepb.SetAsideResponse{}, s.c.Groups.SetAside(topology.ReplicaID(req.Replica))
}

// ScrubMetadata implements nodepb.StatusServer.
func (s lookServer) ScrubMetadata(ctx context.Context, _ *nodepb.ScrubMetadataRequest) (*nodepb.ScrubMetadataResponse, error) {
	if !s.c.made.Load() {
		return nil, errs.New(errs.Unavailable, "scrub", "", "the node is still starting: try again")
	}
	ids, err := s.c.Checker.ScrubNow(ctx)
	resp := &nodepb.ScrubMetadataResponse{}
	for _, id := range ids {
		resp.Intact = append(resp.Intact, string(id))
	}
	return resp, err
}

// FreeAside implements nodepb.StatusServer.
func (s lookServer) FreeAside(ctx context.Context, req *nodepb.FreeAsideRequest) (*nodepb.FreeAsideResponse, error) {
	if !s.c.made.Load() {
		return nil, errs.New(errs.Unavailable, "free", "", "the node is still starting: try again")
	}
	return &nodepb.FreeAsideResponse{}, s.c.Aside.FreeDir(ctx, "", req.Path)
}

// Scan implements nodepb.StatusServer.
func (s lookServer) Scan(req *nodepb.ScanRequest, stream nodepb.Status_ScanServer) error {
	return checker.ServeScan(s.c.Controller.Drives(), req, stream)
}
