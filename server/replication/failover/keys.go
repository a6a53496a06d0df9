package failover

import (
	"context"
	"maps"
	"slices"
	"time"

	"cairn/proto/sitepb"
	"cairn/s3api/kms"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
)

// Keys is the part of *kms.Service with which two stores share their KMS keys.
type Keys interface {
	PendingKeys(context.Context) ([]kms.PendingKey, error)
	Descriptions(ctx context.Context) (map[string][]byte, error)
	Adopt(ctx context.Context, id string, description []byte, fromPrimary bool) error
	DropAliases(ctx context.Context, descriptions map[string][]byte) error
}

const (
	keysMax = 16 // of one call: a key's policy has up to 32 KiB
	// keysResendInterval is how often all keys are sent, because the other store may have lost them.
	keysResendInterval = time.Minute
)

// sentKeys contains the hashes of the descriptions that the other store has acknowledged under a role.
type sentKeys struct {
	role   roleRow
	since  time.Time
	hashes map[string]string
	// stamped contains the hashes for which this process has issued a stamp. A repetition is no change.
	stamped map[string]string
}

// sendKeys sends the descriptions of KMS keys that have changed. The secondary sends them too, because it may have
// objects that the primary has yet to get. The caller must have the turn.
//
// It reports whether the other store has received them all.
// An error does not fail the round: the other store rejects the replicas of a key that it lacks, and status reports those.
func (s *Service) sendKeys(ctx context.Context, role *roleRow) bool {
	if s.keys.role != *role || time.Since(s.keys.since) > keysResendInterval {
		s.keys = sentKeys{*role, time.Now(), map[string]string{}, s.keys.stamped}
	}
	all, err := s.cfg.Keys.Descriptions(ctx)
	maps.DeleteFunc(all, func(id string, text []byte) bool { return s.keys.hashes[id] == string(digest(text)) })
	if err == nil && len(all) > 0 && role.Primary == s.self() {
		err = s.fenceKeys(ctx, role, all)
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(all)), keysMax) {
		in, out := &sitepb.KeysRequest{Store: s.self(), Role: role.toProto()}, &sitepb.ApplyResponse{}
		for _, id := range ids {
			in.Keys = append(in.Keys, &sitepb.Item{Key: id, Value: all[id]})
		}
		if err == nil {
			err = s.call(ctx, role.Site, sitepb.CallKeys, in, out)
		}
		for i, problem := range out.Problems[:min(len(out.Problems), len(ids))] {
			if s.keys.hashes[ids[i]] = string(digest(all[ids[i]])); len(problem) > 0 {
				s.cfg.Logger.Warn("other site rejected a KMS key", "site", role.Site, "key", ids[i], "err", printable(string(problem)))
			}
		}
	}
	if err != nil && ctx.Err() == nil {
		worker.Fail(ctx, err)
		s.cfg.Logger.Debug("cannot send KMS keys to the other site, will retry", "site", role.Site, "err", err)
	}
	return err == nil
}

// fenceKeys returns nil if the primary may send descriptions of keys. One that has gone back in time must learn that
// first, or it would enable keys again that were disabled since.
func (s *Service) fenceKeys(ctx context.Context, role *roleRow, descriptions map[string][]byte) error {
	if err := s.call(ctx, role.Site, sitepb.CallHomes, &sitepb.HomesRequest{Store: s.self()}, &sitepb.HomesResponse{}); err != nil {
		return err
	}
	if err := s.mayLead(ctx); err != nil {
		return err
	}
	stamped := map[string]string{}
	maps.Copy(stamped, s.keys.stamped)
	for id, text := range descriptions {
		stamped[id] = string(digest(text))
	}
	_, _, err := s.exchangeFences(ctx, fenceExchange{changes: !maps.Equal(stamped, s.keys.stamped)})
	if err == nil {
		s.keys.stamped = stamped
	}
	return err
}

func (s *Service) serveKeys(ctx context.Context, in *sitepb.KeysRequest) (*sitepb.ApplyResponse, error) {
	if len(in.Keys) > keysMax {
		return nil, malformedError()
	}
	role, err := s.adoptRole(ctx, in.Store, in.Role)
	if err != nil {
		return nil, err
	}
	if !role.active() || role.Peer != in.Store || role.Number != in.Role.GetNumber() {
		return nil, refuse("the stores do not agree on their roles yet")
	}
	out, all := &sitepb.ApplyResponse{Problems: make([][]byte, len(in.Keys))}, map[string][]byte{}
	for i, key := range in.Keys {
		switch err := s.cfg.Keys.Adopt(ctx, key.Key, key.Value, role.isSecondaryOf(in.Store)); {
		case err == nil:
			all[key.Key] = key.Value
		case errs.Is(err, errs.InvalidArgument), errs.Is(err, errs.Corrupt): // it must not hold up the other keys
			out.Problems[i] = []byte(err.Error())
		default:
			return nil, err
		}
	}
	if !role.isSecondaryOf(in.Store) {
		return out, nil
	}
	return out, s.cfg.Keys.DropAliases(ctx, all)
}
