package server

import (
	"context"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
)

// remoteSites implements s3api.RemoteSites.
type remoteSites struct{ core *core.Core }

// Names implements s3api.RemoteSites.
func (r remoteSites) Names(ctx context.Context) (names []string, err error) {
	all, err := r.core.Sites.List(ctx)
	for _, s := range all {
		names = append(names, s.Name)
	}
	return names, err
}

// Owner implements s3api.RemoteSites. Sites belong to root, like everything else in the admin API.
func (remoteSites) Owner() string { return config.AccountID(config.RootName) }

// CheckRules implements s3api.RemoteSites.
func (r remoteSites) CheckRules(ctx context.Context, bucket string, cfg *metapb.ReplicationConfig) error {
	return r.core.Replication.CheckRules(ctx, bucket, cfg)
}
