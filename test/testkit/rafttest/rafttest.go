// Package rafttest connects Raft hosts of one process without a network.
package rafttest

import (
	"context"
	"io"

	"github.com/hashicorp/raft"

	"cairn/cluster/raft/multiraft"
	"cairn/storage/topology"
)

// Transport delivers each message by a direct call. The function finds the receiver. To simulate a broken link, it
// waits until ctx ends.
type Transport func(ctx context.Context, env multiraft.Envelope) (multiraft.Transport, error)

// AppendEntries implements multiraft.Transport.
func (find Transport) AppendEntries(ctx context.Context, env multiraft.Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	to, err := find(ctx, env)
	if err != nil {
		return nil, err
	}
	return to.AppendEntries(ctx, env, req)
}

// RequestVote implements multiraft.Transport.
func (find Transport) RequestVote(ctx context.Context, env multiraft.Envelope, req *raft.RequestVoteRequest) (*raft.RequestVoteResponse, error) {
	to, err := find(ctx, env)
	if err != nil {
		return nil, err
	}
	return to.RequestVote(ctx, env, req)
}

// RequestPreVote implements multiraft.Transport.
func (find Transport) RequestPreVote(ctx context.Context, env multiraft.Envelope, req *raft.RequestPreVoteRequest) (*raft.RequestPreVoteResponse, error) {
	to, err := find(ctx, env)
	if err != nil {
		return nil, err
	}
	return to.RequestPreVote(ctx, env, req)
}

// InstallSnapshot implements multiraft.Transport.
func (find Transport) InstallSnapshot(ctx context.Context, env multiraft.Envelope, req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	to, err := find(ctx, env)
	if err != nil {
		return nil, err
	}
	return to.InstallSnapshot(ctx, env, req, data)
}

// TimeoutNow implements multiraft.Transport.
func (find Transport) TimeoutNow(ctx context.Context, env multiraft.Envelope, term uint64) error {
	to, err := find(ctx, env)
	if err != nil {
		return err
	}
	return to.TimeoutNow(ctx, env, term)
}

// ConfirmTerm implements multiraft.Transport.
func (find Transport) ConfirmTerm(ctx context.Context, env multiraft.Envelope) (uint64, error) {
	to, err := find(ctx, env)
	if err != nil {
		return 0, err
	}
	return to.ConfirmTerm(ctx, env)
}

// ConfirmMerge implements multiraft.Transport.
func (find Transport) ConfirmMerge(ctx context.Context, env multiraft.Envelope, m topology.Merge) error {
	to, err := find(ctx, env)
	if err != nil {
		return err
	}
	return to.ConfirmMerge(ctx, env, m)
}
