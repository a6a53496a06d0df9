package failover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage/base/retry"
)

const (
	timeoutPerBucket = 50 * time.Millisecond // added to announceTimeout
	// requeueDelay is how long a site may take to send what it has just queued. It queues the deletes that it receives.
	requeueDelay       = time.Second
	keyPropagationTime = 2 * pollInterval // for a new KMS key to reach the other store
)

// Gaps returns the reasons why another site differs from a bucket, or for "" from the store, although the queues here
// may be empty. It asks the other sites.
func (s *Service) Gaps(ctx context.Context, bucket string) (gaps []status.ReplicationGap, err error) {
	d, err := s.cfg.Sites.List(ctx)
	if err != nil || len(d) == 0 {
		return nil, err
	}
	buckets := make([]*metapb.SysBucket, 1)
	if bucket == "" {
		buckets, err = s.buckets(ctx)
	} else {
		buckets[0], err = s.bucket(ctx, bucket)
	}
	if err != nil {
		return nil, err
	}
	role, state, err := s.role(ctx)
	if err != nil {
		return nil, err
	}
	local, err := s.peerLocalBuckets(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout+keyPropagationTime+time.Duration(len(buckets))*timeoutPerBucket)
	defer cancel()
	if role.active() {
		gaps = s.unreplicatedGaps(role, state, buckets, bucket != "")
	}
	var keys, settings, stranded []status.ReplicationGap
	var requests sync.WaitGroup
	if role.Primary == s.self() {
		requests.Go(func() { keys = s.persistentKeyGaps(ctx, role, buckets) })
		requests.Go(func() { settings, _ = s.unsentSettings(ctx, role) })
		if bucket == "" {
			requests.Go(func() { stranded = s.secondaryOnlyGaps(ctx, role, buckets, local) })
		}
	}
	homed := slices.DeleteFunc(slices.Clone(buckets), func(b *metapb.SysBucket) bool { return b.Home.GetStore() == "" })
	backlogs := s.backlogGaps(ctx, d, homed, "")
	requests.Wait()
	return slices.Concat(gaps, keys, backlogs, stranded, settings), nil
}

// unsentSettings returns a gap unless the secondary has received the present users, settings and KMS keys. It sends
// them instead of waiting for equal hashes, which never come if the secondary rejects a bucket. It also returns
// those rejections, which the status reports as problems.
func (s *Service) unsentSettings(ctx context.Context, role *roleRow) (gaps []status.ReplicationGap, rejected []string) {
	for range 2 { // the round of another node may take the ticket
		round, err := s.syncRound(ctx)
		if round.rowsRejected {
			return []status.ReplicationGap{{Site: role.Site, Text: fmt.Sprintf(
				"site %s has rejected changes of users or permissions: upgrade it, and run 'cairn cluster finalize' there", role.Site)}}, nil
		}
		if err == nil && round.delivered() {
			return nil, round.rejected
		}
	}
	return []status.ReplicationGap{{Site: role.Site, Pending: true, Text: fmt.Sprintf(
		"site %s has not confirmed that it has the present users, permissions and bucket settings", role.Site)}}, nil
}

// SendSettings sends the present users and settings to the secondary, if this store has one. It returns why they may
// not have arrived, or "".
func (s *Service) SendSettings(ctx context.Context) (why string, err error) {
	role, _, err := s.role(ctx)
	if err != nil || !role.active() || role.Primary != s.self() {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout+keyPropagationTime)
	defer cancel()
	switch gaps, rejected := s.unsentSettings(ctx, role); {
	case len(gaps) > 0:
		return gaps[0].Text, nil
	case len(rejected) > 0:
		return fmt.Sprintf("site %s has rejected some settings (%s)", role.Site, joinNames(rejected)), nil
	}
	return "", nil
}

func mirrored(b *metapb.SysBucket) bool {
	return originOf(b) != "" && slices.ContainsFunc(b.Replication.GetRules(), isMirrorRule)
}

// unreplicatedGaps returns the buckets of a whole store that do not have its rule. If an operator has named the bucket,
// rules of its own count, too.
func (s *Service) unreplicatedGaps(role *roleRow, state *stateRow, buckets []*metapb.SysBucket, named bool) (gaps []status.ReplicationGap) {
	for _, b := range buckets {
		if mirrored(b) || isLocal(b) || b.State != metapb.BucketState_BUCKET_ACTIVE {
			continue
		}
		g := status.ReplicationGap{Bucket: b.Name, Site: role.Site}
		problem := slices.IndexFunc(state.Problems, func(p string) bool { return isBucketProblem(p, b.Name) })
		switch primary := role.Primary == s.self(); {
		case !primary && originOf(b) == "":
			g.Text = fmt.Sprintf("bucket %s does not replicate, because only this store has it and is the secondary: copy its objects to a bucket at site %s", b.Name, role.Site)
		case primary && b.Versioning != metapb.Versioning_VERSIONING_ENABLED && !role.Versioning:
			g.Text = withoutVersioning(b, role)
		case primary && problem >= 0:
			g.Text = state.Problems[problem]
		default:
			g.Text, g.Pending = fmt.Sprintf("bucket %s does not replicate with site %s yet", b.Name, role.Site), true
		}
		if g.Pending || !named || len(b.Replication.GetRules()) == 0 {
			gaps = append(gaps, g)
		}
	}
	return gaps
}

func withoutVersioning(b *metapb.SysBucket, role *roleRow) string {
	return fmt.Sprintf("bucket %s does not replicate, because it has no versioning: enable that, or run 'cairn replication mirror %s'",
		b.Name, role.Site)
}

// secondaryOnlyGaps returns the buckets that only the secondary has, unless an operator has confirmed that.
func (s *Service) secondaryOnlyGaps(ctx context.Context, role *roleRow, mine []*metapb.SysBucket, local []string) []status.ReplicationGap {
	var gaps []status.ReplicationGap
	known := map[string]bool{}
	for _, b := range mine {
		known[b.Name] = true
	}
	for in, more := (&sitepb.ItemsRequest{Store: s.self(), Plan: true, After: bucketPrefix}), true; more; {
		out := &sitepb.ItemsResponse{}
		if err := s.call(ctx, role.Site, sitepb.CallItems, in, out); err != nil {
			return append(gaps, status.ReplicationGap{Site: role.Site, Pending: true, Text: fmt.Sprintf("the secondary may have buckets that this store lacks, and does not respond: %v", err)})
		}
		more = false
		for _, item := range out.Items {
			name, ok := strings.CutPrefix(item.Key, bucketPrefix)
			if !ok || item.Key <= in.After {
				return gaps
			}
			if in.After, more = item.Key, out.More; known[name] || item.Bucket == nil || slices.Contains(local, name) {
				continue
			}
			g := status.ReplicationGap{Bucket: printable(name), Site: role.Site, Pending: originOf(item.Bucket) != ""}
			if g.Pending {
				g.Text = fmt.Sprintf("site %s has not learned yet that this store does not have bucket %s", role.Site, g.Bucket)
			} else {
				g.Text = fmt.Sprintf("bucket %s does not replicate, because only site %s has it. To merge it, create it here and run 'cairn replication mirror %[2]s'. To leave it there, only run that command", g.Bucket, role.Site)
			}
			gaps = append(gaps, g)
		}
	}
	return gaps
}

// backlogGaps returns the sites that may have unsent writes of buckets that have a home. If only is not "", it is the
// only site that is asked.
func (s *Service) backlogGaps(ctx context.Context, d siteDirectory, buckets []*metapb.SysBucket, only string) (gaps []status.ReplicationGap) {
	// The writes that count are older than a site's time after its first answer. Only the home accepts later ones.
	closedMS := map[string]int64{}
	for again := false; ; again = true {
		var behind []*metapb.SysBucket
		silent := map[string]bool{}
		for i, responses := range s.exchangeHomes(ctx, d, buckets, s.self(), only) {
			b := buckets[i]
			for _, a := range responses {
				g := status.ReplicationGap{Bucket: b.Name, Site: a.site, Pending: true}
				switch {
				case mirrored(b) && !slices.ContainsFunc(b.Replication.Rules, func(r *metapb.ReplicationRule) bool { return isMirrorRule(r) && r.Site == a.site }) && !a.GetMember():
					continue // a third site
				case a.err != nil && silent[a.site]:
					continue
				case a.err != nil:
					silent[a.site] = true
					g.Text = fmt.Sprintf("site %s may have writes that it has not sent, and does not respond (%v): check the site", a.site, a.err)
				case !a.Member && mirrored(b) && a.store == b.Home.Store:
					g.Text = fmt.Sprintf("site %s is the home of bucket %s, but does not send it to this store: see 'cairn replication status' there", a.site, a.bucket)
				case !a.Member || a.Drained || closedMS[a.site] != 0 && a.CompleteMs > closedMS[a.site]:
					continue
				case !again:
					if closedMS[a.site] == 0 {
						state, _ := s.cfg.Replication().State(ctx, b, a.destination()) // without it, only an empty queue counts
						closedMS[a.site] = state.GetTimeMs()
					}
					if !slices.Contains(behind, b) {
						behind = append(behind, b)
					}
					continue
				default:
					g.Text = fmt.Sprintf("site %s has not sent all its changes of bucket %s, and may have their only copy: see 'cairn replication status' there", a.site, a.bucket)
				}
				gaps = append(gaps, g)
			}
		}
		if len(behind) == 0 {
			return gaps
		}
		retry.Sleep(ctx, requeueDelay) // the next exchange reports the end of ctx
		buckets = behind
	}
}

// keyGaps returns the buckets of a whole store to which clients could not write at the other store, because that cannot
// use the key of their default encryption. A store that does not respond has none: other checks report it.
func (s *Service) keyGaps(ctx context.Context, role *roleRow, buckets []*metapb.SysBucket) (gaps []status.ReplicationGap) {
	tested := map[[2]string]string{}
	for _, b := range buckets {
		key := objects.DefaultEncryption(b).GetMaster()
		if key == "" || !role.active() || !mirrored(b) {
			continue
		}
		why, known := tested[[2]string{b.Owner, key}]
		if !known {
			var err error
			if why, err = s.cfg.Replication().TestKey(ctx, b, role.Site+"/"+b.Name, key); err != nil {
				continue
			}
			tested[[2]string{b.Owner, key}] = why
		}
		if why != "" {
			gaps = append(gaps, status.ReplicationGap{Bucket: b.Name, Site: role.Site, Text: fmt.Sprintf(
				keyProblemPrefix+"%s of bucket %s cannot be used at site %s (%s), so writes would fail there: enable it there "+
					"(docs/guides/encryption-keys.md)",
				key, b.Name, role.Site, why)})
		}
	}
	return gaps
}

// persistentKeyGaps is keyGaps without the keys that are just on their way.
func (s *Service) persistentKeyGaps(ctx context.Context, role *roleRow, buckets []*metapb.SysBucket) []status.ReplicationGap {
	gaps := s.keyGaps(ctx, role, buckets)
	if len(gaps) == 0 || !retry.Sleep(ctx, keyPropagationTime) {
		return gaps
	}
	return s.keyGaps(ctx, role, buckets)
}

// keyProblems returns the texts of keyGaps.
func (s *Service) keyProblems(ctx context.Context, role *roleRow, buckets []*metapb.SysBucket) (problems []string) {
	for _, g := range s.keyGaps(ctx, role, buckets) {
		problems = append(problems, g.Text)
	}
	return problems
}
