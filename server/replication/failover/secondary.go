package failover

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

const (
	itemsMax       = 10_000_000 // of a store
	itemsPageBytes = sitepb.BatchBytesMax / 2
)

func notSecondary() error { return refuse("this store is not the secondary of the calling one") }

// serveJoin makes this store a secondary. Its operator has consented twice: the primary has this store's root
// credentials, and is registered here.
func (s *Service) serveJoin(ctx context.Context, in *sitepb.JoinRequest) (*sitepb.JoinResponse, error) {
	all, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	at := siteDirectory(all).name(in.Store)
	if at == "" || in.Store == s.self() {
		return nil, refuse("the primary is not registered there: register it with its root credentials, see 'cairn site add --help'")
	}
	// The secondary's own keys are replaced, and after a failover those of the primary can be deleted.
	if _, err := s.cfg.Identities.Credential(ctx, in.AccessKey); err == nil {
		return nil, refuse("the access key %s would be replaced: register the site with the root credentials that 'cairn credentials' shows there", printable(in.AccessKey))
	} else if !errs.Is(err, errs.NotFound) {
		return nil, err
	}
	out := &sitepb.JoinResponse{Store: s.self()}
	if in.Back {
		return out, nil
	}
	if _, err := s.join(ctx, at, &sitepb.JoinRequest{Back: true}); err != nil {
		return nil, refuse("its connection back to the primary does not work: %v", err)
	}
	role, err := s.changeRole(ctx, func(r *roleRow) error {
		switch {
		case r.active() && !r.isSecondaryOf(in.Store):
			return refuse("it already replicates as a whole with its site %s. To replace that site with this store, run 'cairn replication mirror %[1]s' there. To discard its users, run 'cairn replication mirror --stop' there first", r.Site)
		case in.Role == nil:
		case in.Role.Primary != in.Store || in.Role.Number > numberMax || !r.below(in.Role):
			return malformedError()
		default:
			*r = roleRow{Site: at, Peer: in.Store, Number: in.Role.Number, Primary: in.Store, Versioning: in.Role.Versioning}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	out.Role = role.toProto()
	for _, a := range s.cfg.Accounts {
		out.Accounts = append(out.Accounts, a.ID)
	}
	if in.Role == nil {
		return out, nil
	}
	return out, forEachParallel(in.Merges, func(_ int, item *sitepb.Item) error {
		b, err := s.bucket(ctx, item.Key)
		if err == nil {
			err = s.markMirrored(ctx, b, string(item.Value))
		}
		return unlessDeleted(err)
	})
}

// join makes the call "join".
func (s *Service) join(ctx context.Context, at string, in *sitepb.JoinRequest) (*sitepb.JoinResponse, error) {
	there, err := s.cfg.Sites.Get(ctx, at)
	if err != nil {
		return nil, err
	}
	in.Store, in.AccessKey = s.self(), there.AccessKey
	out := &sitepb.JoinResponse{}
	if err = s.call(ctx, at, sitepb.CallJoin, in, out); err == nil && out.Store != there.Store {
		err = wrongStoreError(at)
	}
	return out, err
}

func (s *Service) serveItems(ctx context.Context, in *sitepb.ItemsRequest) (*sitepb.ItemsResponse, error) {
	out := &sitepb.ItemsResponse{}
	if !in.Plan && in.After == "" {
		if err := s.narrowUnsent(ctx); err != nil {
			return nil, err
		}
		if err := s.changeState(ctx, func(role *roleRow, state *stateRow) error {
			if !role.isSecondaryOf(in.Store) {
				return notSecondary()
			}
			state.Ticket++
			out.Ticket = state.Ticket
			return nil
		}); err != nil {
			return nil, err
		}
	}
	snap, err := s.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	for key := range snap.buckets {
		if in.Plan && snap.items[key] == nil {
			snap.items[key] = []byte{}
		}
	}
	size := 0
	for _, key := range slices.Sorted(maps.Keys(snap.items)) {
		if key <= in.After {
			continue
		}
		item := &sitepb.ItemDigest{Key: key, Hash: digest(snap.items[key])}
		if b := snap.buckets[key]; in.Plan && b != nil {
			item.Bucket = &metapb.SysBucket{Owner: b.Owner, ObjectLock: b.ObjectLock, Settings: []*metapb.BucketSetting{{Name: objects.MirrorSetting, Value: []byte(originOf(b))}}}
		} else if in.Plan {
			item.Title = iam.DescribeRow(key, snap.items[key])
		}
		if size += proto.Size(item); size > itemsPageBytes {
			out.More = true
			break
		}
		out.Items = append(out.Items, item)
	}
	return out, nil
}

func (s *Service) serveApply(ctx context.Context, in *sitepb.ApplyRequest) (*sitepb.ApplyResponse, error) {
	if len(in.Items) == 0 || batchSize(in.Items) != len(in.Items) {
		return nil, malformedError()
	}
	with, err := s.cfg.Identities.IdentityKey(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.recordDropped(ctx, in.Items); err != nil {
		return nil, err
	}
	var role *roleRow
	out := &sitepb.ApplyResponse{Problems: make([][]byte, len(in.Items))}
	err = rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) (err error) {
		var state *stateRow
		switch role, state, err = readRole(t); {
		case err != nil:
			return err
		case !role.isSecondaryOf(in.Store):
			return notSecondary()
		case state.Ticket != in.Ticket:
			return refuse("a later comparison has begun")
		case isBucket(in.Items[0]):
			return nil
		}
		for i, item := range in.Items {
			if err := iam.Import(t, with, item.Key, item.Value); errs.Is(err, errs.InvalidArgument) {
				out.Problems[i] = []byte(err.Error())
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || !isBucket(in.Items[0]) {
		return out, err
	}
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	return out, forEachParallel(in.Items, func(i int, item *sitepb.Item) error {
		name := strings.TrimPrefix(item.Key, bucketPrefix)
		if err := s.applyBucket(ctx, d, role, name, item); err != nil {
			out.Problems[i] = []byte(bucketProblemPrefix(name) + err.Error())
		}
		return nil
	})
}

// applyBucket creates, changes or deletes a bucket as the primary has it.
func (s *Service) applyBucket(ctx context.Context, d siteDirectory, role *roleRow, name string, item *sitepb.Item) error {
	want := &metapb.SysBucket{}
	if len(item.Value) > 0 && (want.UnmarshalVT(item.Value) != nil || want.Name != name || originOf(want) == "" || item.Home.GetStore() == "") {
		return malformedError()
	}
	b, err := s.bucket(ctx, name)
	if err == nil && originOf(b) != "" && originOf(b) != originOf(want) {
		if err := s.dropBucket(ctx, b); err != nil {
			return err
		}
		b, err = s.bucket(ctx, name)
	}
	switch {
	case len(item.Value) == 0:
		return unlessDeleted(err)
	case !slices.ContainsFunc(s.cfg.Accounts, func(a iam.Account) bool { return a.ID == want.Owner }):
		return refuse("the secondary does not have the account of its owner: add it to the configuration there")
	case errs.Is(err, errs.NoSuchBucket) || err == nil && b.State == metapb.BucketState_BUCKET_CREATING:
		if err = s.cfg.Objects.CreateBucket(ctx, objects.Internal(want.Owner), name, objects.BucketOptions{Region: s.cfg.Region, Origin: originOf(want)}); err == nil {
			b, err = s.bucket(ctx, name)
		}
	}
	switch {
	case err != nil:
		return err
	case originOf(b) != originOf(want):
		return refuse("the secondary has another bucket of this name, which may have the only copy of its objects: merge both by repeating 'cairn replication mirror'")
	}
	if err := checkMergeable(want, b); err != nil {
		return err
	}
	historyErr := s.cfg.Objects.MirrorHistory(ctx, b, want.History.GetDays()) // objects must replicate even without it
	if err := s.configureBucket(ctx, b, want); err != nil {
		return err
	}
	if b, err = s.adoptHome(ctx, d, name, item.Home); err != nil {
		return err
	}
	return cmp.Or(s.addRule(ctx, b, role.Site), historyErr)
}

// checkMergeable returns an error if a bucket of the secondary can never get the settings of the primary's.
func checkMergeable(primary, secondary *metapb.SysBucket) error {
	switch {
	case primary.Owner != secondary.Owner:
		return refuse("the secondary's bucket of this name belongs to another account, and may have the only copy of its objects: keep it until another bucket has all its versions, and only then free the name")
	case secondary.ObjectLock && !primary.ObjectLock:
		return refuse("only the secondary's bucket of this name has object lock: enable it on the primary")
	}
	return nil
}

// dropBucket deletes a bucket that the primary does not have. If it contains anything, it becomes a local bucket
// instead: the primary may have lost it, or never have received it before a forced failover.
func (s *Service) dropBucket(ctx context.Context, b *metapb.SysBucket) error {
	err := s.cfg.Objects.DeleteBucket(ctx, objects.Internal(b.Owner), b.Name)
	if !errs.Is(err, errs.BucketNotEmpty) {
		return err
	}
	if err := s.detachBucket(ctx, b); err != nil {
		return err
	}
	// It may have had only queued deletes, which the primary no longer takes.
	if err := s.cfg.Objects.DeleteBucket(ctx, objects.Internal(b.Owner), b.Name); !errs.Is(err, errs.BucketNotEmpty) {
		return err
	}
	s.cfg.Logger.Warn("bucket missing on the primary but not empty here, kept as a local bucket", "bucket", b.Name)
	return nil
}

// configureBucket gives a bucket the replicated settings of want.
func (s *Service) configureBucket(ctx context.Context, b, want *metapb.SysBucket) error {
	op := &metapb.SetBucketConfigOp{
		Versioning: metapb.Versioning_VERSIONING_ENABLED, Tags: &metapb.Tags{Tags: want.Tags}, PublicAccessBlock: &metapb.SetPublicAccessBlock{Block: want.PublicAccessBlock},
		OwnershipControls: &metapb.SetOwnershipControls{Deleted: want.NoOwnershipControls, Ownership: want.Ownership}, Acl: &metapb.SetACL{Acl: want.Acl},
	}
	if !proto.Equal(b.Lifecycle, want.Lifecycle) {
		op.Lifecycle = &metapb.SetLifecycle{Config: want.Lifecycle}
	}
	if want.ObjectLock {
		op.Lock = cmp.Or(want.DefaultLock, &metapb.BucketLock{})
	}
	ops := []*metapb.SetBucketConfigOp{op}
	for _, have := range replicatedFields(b).Settings {
		if settingOf(want, have.Name) == nil {
			ops = append(ops, &metapb.SetBucketConfigOp{Setting: &metapb.SetSetting{Name: have.Name, Remove: true}})
		}
	}
	for _, setting := range replicatedFields(want).Settings {
		if !proto.Equal(setting, settingOf(b, setting.Name)) {
			ops = append(ops, &metapb.SetBucketConfigOp{Setting: &metapb.SetSetting{Name: setting.Name, Value: setting.Value}})
		}
	}
	for _, have := range b.Tiering {
		if !slices.ContainsFunc(want.Tiering, func(c *metapb.TieringConfig) bool { return c.Id == have.Id }) {
			ops = append(ops, &metapb.SetBucketConfigOp{Tiering: &metapb.SetTiering{Remove: have.Id}})
		}
	}
	for _, c := range want.Tiering {
		if !metapb.Contains(b.Tiering, c) {
			ops = append(ops, &metapb.SetBucketConfigOp{Tiering: &metapb.SetTiering{Put: c}})
		}
	}
	for _, op := range ops {
		if err := s.cfg.Objects.MirrorBucket(ctx, b, op); err != nil {
			return err
		}
	}
	return nil
}
