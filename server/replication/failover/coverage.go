package failover

import (
	"context"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/base/retry"
)

// unsentWait is how long other sites get to respond, and to send what they have.
const unsentWait = 5 * time.Second

// takenOverMS returns from when on this store may have missed writes because of a higher home, or 0 if that is unknown:
// there may have been another home in between, or this store has lost a part of its own time.
func (s *Service) takenOverMS(ctx context.Context, b *metapb.SysBucket, theirs *metapb.BucketHome) (int64, error) {
	if theirs.Number-b.Home.GetNumber() > forcedStep*3/2 {
		return 0, nil
	}
	st, err := s.freshAuthority(ctx)
	if err != nil || st.whyIsolated() != "" {
		return 0, err
	}
	return theirs.SinceMs, nil
}

// SitesWithUnsentWrites returns the sites that replicate to a bucket and have not sent all writes from before the call,
// and those that cannot be asked.
func (s *Service) SitesWithUnsentWrites(ctx context.Context, b *metapb.SysBucket) (sites []string, err error) {
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, unsentWait)
	defer cancel()
	askedMS, sent := s.cfg.Now().UnixMilli(), map[peer]bool{}
	for pause := (retry.Backoff{Min: 100 * time.Millisecond, Max: time.Second}); ; {
		sites = nil
		for _, a := range s.exchangeHomes(limited, d, []*metapb.SysBucket{b}, s.self(), "")[0] {
			// Only a site that accepts writes may never be drained. For the others, no clock must decide.
			caughtUp := b.Home.GetStore() == "" && a.GetCompleteMs() >= askedMS
			if sent[a.peer] = sent[a.peer] || a.err == nil && (!a.Member || a.Drained || caughtUp); !sent[a.peer] {
				sites = append(sites, a.site)
			}
		}
		if len(sites) == 0 || !pause.Wait(limited) {
			return sites, ctx.Err()
		}
	}
}
