package failover

import (
	"cmp"
	"context"
	"slices"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// A store that is restored from an off-site round has a new ID, and its original may still be running. So it belongs to no
// pair, its buckets have no home, and it contacts no one before its confirmation.

// isolatedKey names an empty row that exists from such a restore until its confirmation.
const isolatedKey = "history/isolated"

// DetachRestored makes the row of a bucket in a round independent of all other stores. It removes the home instead of raising
// it, so that the home of any later peer prevails.
func DetachRestored(b *metapb.SysBucket, nowMS int64) {
	if name := b.Home.GetName(); name != "" { // the bucket's history may lack changes of that period
		b.FormerHomes = append(b.FormerHomes, &metapb.FormerHome{Name: name, FromMs: b.Home.SinceMs, UntilMs: nowMS})
	}
	b.Home = nil
	b.Settings = slices.DeleteFunc(b.Settings, func(s *metapb.BucketSetting) bool {
		return s.Name == objects.MirrorSetting || s.Name == objects.LocalBucketSetting
	})
	if rules := slices.DeleteFunc(b.Replication.GetRules(), isMirrorRule); len(rules) > 0 {
		b.Replication.Rules = rules
	} else {
		b.Replication = nil
	}
}

// BeginAsNewStore removes the original's role and doubts, and isolates the store. Its buckets have passed DetachRestored.
func (s *Service) BeginAsNewStore(ctx context.Context) error {
	if err := rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		st, err := readAuthority(t)
		if err != nil {
			return err
		}
		st.hold.wentBack()
		st.hold.Outdated, st.hold.Unsent, st.hold.Dropped = false, nil, nil
		return cmp.Or(
			t.Remove(roleKey), t.Remove(stateKey), t.Remove(localKey), t.Remove(sharedKey), iam.SetReadOnly(t, ""),
			t.Put(stalenessKey, &stalenessRow{Era: st.era}), t.Put(holdKey, st.hold), t.Put(isolatedKey, &struct{}{}),
		)
	}); err != nil {
		return err
	}
	homes, err := s.homeKeys(ctx)
	if err != nil {
		return err
	}
	removals := map[string]func(*homeRow){}
	for key := range homes {
		removals[key] = nil
	}
	if err := s.recordHomeTimes(ctx, removals); err != nil {
		return err
	}
	return s.cfg.Identities.PromoteLDAPBlocks(ctx) // as a secondary does when it takes over
}

// MayContact returns Unavailable while the store must contact no site, target or directory.
func (s *Service) MayContact(ctx context.Context) error {
	st, err := s.authority(ctx)
	if err == nil && st.isolated {
		return errs.New(errs.Unavailable, "", "", "this store was restored, so it contacts no site, target or directory yet: see 'cairn confirm'")
	}
	return err
}

// describeIsolation returns what the end of the isolation lets the store contact.
func (s *Service) describeIsolation(ctx context.Context) ([]string, error) {
	lines := []string{"This store was restored from a backup, and contacts only the buckets with its data and its key services. " +
		"After the confirmation, it sends events, alarms and audit records to the original's targets. Do not confirm a rehearsal."}
	buckets, err := s.bucketsOfAnyAccount(ctx)
	var destinations []string
	for _, b := range buckets {
		for _, destination := range replication.Destinations(b.Replication) {
			destinations = append(destinations, queueName(b.Name, destination))
		}
	}
	if len(destinations) > 0 {
		lines = append(lines, "These buckets replicate again as soon as their sites have a secret key: "+joinNames(destinations)+".")
	}
	return lines, err
}
