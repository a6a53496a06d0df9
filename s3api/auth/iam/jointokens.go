package iam

import (
	"context"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/storage/topology"
)

const (
	joinTokensPrefix  = "jointokens/"
	joinTokensRemoved = 100 // rows, for each new one
)

// JoinToken records who has created a token with which a node joins the cluster.
type JoinToken struct {
	Creator string    `json:"creator,omitempty"` // see credentials.EncodeIdentity
	Until   time.Time `json:"until,omitzero"`
}

// PutJoinToken records a token, and removes expired and damaged records.
func (s *Service) PutJoinToken(ctx context.Context, id string, token JoinToken, now topology.Time) error {
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		var old []string
		_, err := each(t, joinTokensPrefix, "", func(key string, value []byte) (bool, error) {
			var row JoinToken
			if decode(key, value, &row) != nil || now.Reached(row.Until) {
				old = append(old, key)
			}
			return len(old) < joinTokensRemoved, nil
		})
		for i := 0; i < len(old) && err == nil; i++ {
			err = t.Remove(old[i])
		}
		if err != nil {
			return err
		}
		return t.Put(joinTokensPrefix+id, &token)
	})
}

// JoinToken returns the record of a token, which is zero if there is none.
func (s *Service) JoinToken(ctx context.Context, id string) (token *JoinToken, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		token, err = rows.GetOrNew[JoinToken](rows.New(r, operation), joinTokensPrefix+id)
		return err
	})
	return token, err
}
