package failover

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// holdMax is how long a call with objects waits for the role and the settings on which they depend. It is longer than
// the pause between two rounds, and shorter than the patience of a link.
const holdMax = 15 * time.Second

// carriesChanges reports whether the receiver of a call has something afterwards that a restore of either store may
// lose.
func carriesChanges(call string) bool {
	return call == sitepb.CallPut || call == sitepb.CallComplete || call == sitepb.CallApply
}

// carriesObjects reports whether a call stores anything in a bucket.
func carriesObjects(call string) bool {
	return call == sitepb.CallPut || call == sitepb.CallPart || call == sitepb.CallComplete
}

// outgoingFencer is the site.Fencer of calls to one site.
type outgoingFencer struct {
	*Service
	to     string            // ID of the site's store, as it was registered
	bucket *metapb.SysBucket // nil unless the calls replicate it with the whole store
	reply  func(*sitepb.Fence)
}

// Fence returns a link whose calls replicate a bucket to a destination.
func (s *Service) Fence(link *site.Link, b *metapb.SysBucket, destination string) *site.Link {
	out := outgoingFencer{Service: s, to: link.Site.Store}
	if originOf(b) != "" && slices.ContainsFunc(replication.RulesTo(b.Replication, destination), isMirrorRule) {
		out.bucket = b
	}
	return link.Fenced(out)
}

// Before implements site.Fencer.
func (o outgoingFencer) Before(ctx context.Context, call string) (*sitepb.Fence, error) {
	var whole sitepb.Fence
	if o.bucket != nil {
		if err := o.describe(ctx, call, &whole); err != nil {
			return nil, err
		}
	}
	f, _, err := o.exchangeFences(ctx, fenceExchange{store: o.to, changes: carriesChanges(call)})
	if err != nil {
		return nil, err
	}
	f.Origin, f.Role, f.Config, f.Settings = whole.Origin, whole.Role, whole.Config, whole.Settings
	return f, nil
}

// describe fills in the fields for a bucket that replicates with the whole store.
func (o outgoingFencer) describe(ctx context.Context, call string, f *sitepb.Fence) error {
	st, err := o.awaitStartupContact(ctx)
	switch {
	case err != nil:
		return err
	case st.whyIsolated() != "" && call != sitepb.CallCompare:
		return errors.New(st.whyIsolated())
	case st.whyUnsent() != "" && call != sitepb.CallCompare:
		return errors.New(st.whyUnsent())
	}
	if f.Origin, f.Role = originOf(o.bucket), st.role.toProto(); !carriesObjects(call) || st.role.Primary != o.self() {
		return nil
	}
	return o.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		b, err := r.BucketByID(storage.BucketID(o.bucket.Id))
		if err != nil {
			return err
		}
		store, err := r.Store()
		if err != nil {
			return err
		}
		f.Config = store.Config
		f.Settings, err = settingsHash(b)
		return err
	})
}

func settingsHash(b *metapb.SysBucket) ([]byte, error) {
	value, err := replicatedFields(b).MarshalVT()
	return digest(value), err
}

// After implements site.Fencer.
func (o outgoingFencer) After(ctx context.Context, theirs *sitepb.Fence) error {
	if theirs == nil || theirs.Store != o.to {
		return nil
	}
	if _, _, err := o.exchangeFences(ctx, fenceExchange{store: o.to, theirs: theirs}); err != nil {
		return err
	}
	if o.reply != nil {
		o.reply(theirs)
	}
	return nil
}

// Admit checks the fence of a call on a bucket, which may be nil. It returns the account with which the call acts.
// InvalidState: the caller means another bucket, or is no longer this store's peer. Busy: it must try again.
func (s *Service) Admit(ctx context.Context, acct objects.Account, bucket, call string, f *sitepb.Fence) (objects.Account, error) {
	if err := s.CheckCaller(ctx, acct); errs.Is(err, errs.AccessDenied) { // a sender must not take that for final
		return acct, busyError("it may have outdated permissions: see 'cairn confirm' there")
	} else if err != nil {
		return acct, err
	}
	if carriesObjects(call) && !f.GetRemembers() { // later releases before 0.6.0 send the same as that one
		return acct, refuse("the sending store is older than cairn 0.6.0, or its upgrade is not final: " +
			"upgrade it, and run 'cairn cluster finalize'")
	}
	if f.GetOrigin() == "" {
		return s.admitOrdinary(ctx, acct, bucket, call, f)
	}
	if !acct.Is(s.cfg.Accounts[0].ID) {
		return acct, needsRootError()
	}
	if carriesObjects(call) {
		if _, err := s.awaitStartupContact(ctx); err != nil {
			return acct, err
		}
	}
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}
	for end := time.Now().Add(holdMax); ; {
		var b *metapb.SysBucket
		var missing string
		err := s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
			b, missing, err = s.checkAdmission(r, bucket, call, f)
			return err
		})
		switch {
		case err != nil:
			return acct, err
		case missing == "":
			vouched, err := s.CallerAccount(ctx, acct, bucket)
			return vouched.Mirroring(storage.BucketID(b.Id)), err
		case time.Now().After(end) || !backoff.Wait(ctx):
			return acct, busyError(missing)
		}
	}
}

// admitOrdinary is Admit for a call that does not claim to replicate the whole store. A vouched account stores
// replicas exactly as they are, without the bucket's protections, and these are not sent to the peer. So only the
// peer may get it for objects.
func (s *Service) admitOrdinary(ctx context.Context, acct objects.Account, bucket, call string, f *sitepb.Fence) (objects.Account, error) {
	if f.GetTo() != "" && f.To != s.self() {
		return acct, refuse("%v", site.ErrOtherStore)
	}
	if carriesObjects(call) {
		return acct, nil
	}
	return s.CallerAccount(ctx, acct, bucket)
}

func busyError(why string) error { return errs.New(errs.Busy, operation, "", why) }

// checkAdmission returns the bucket of a call, and what the call has to wait for, or "".
func (s *Service) checkAdmission(r sysstate.Reader, bucket, call string, f *sitepb.Fence) (b *metapb.SysBucket, missing string, err error) {
	t := rows.New(r, operation)
	role, state, err := readRole(t)
	if err != nil {
		return nil, "", err
	}
	if !role.active() || role.Peer != f.Store {
		return nil, "", refuse("it does not replicate as a whole with the sending store: see 'cairn replication status' on both")
	}
	switch b, err = r.BucketByName(bucket); {
	case errs.Is(err, errs.NoSuchBucket):
		return nil, "", refuse("it does not have the bucket: the primary creates or deletes it at its next contact")
	case err != nil:
		return nil, "", err
	case originOf(b) != f.Origin:
		return nil, "", refuse("it has another bucket of this name: see 'cairn replication status' on the primary")
	case !carriesObjects(call):
		return b, "", nil
	}
	st, err := readAuthority(t)
	switch {
	case err != nil:
		return nil, "", err
	case st.whyIsolated() != "":
		return nil, "", busyError("it was restored, and takes no objects yet: see 'cairn replication status' there")
	case role.Number > f.Role.GetNumber():
		return nil, "", busyError("the primary has changed, and the sending store learns that at its next contact")
	case role.Number < f.Role.GetNumber() || role.Primary != f.Role.GetPrimary() || b.Home.GetStore() == "":
		return nil, "it has not learned the present primary yet", nil
	case role.Primary == s.self():
		return b, "", nil
	}
	const waits = "objects wait until it has the users, permissions and bucket settings of the primary"
	if state.Synced < f.Config {
		return nil, waits, nil
	}
	// The primary may have sent settings that this store has rejected, or later ones. Waiting would not help.
	if hash, err := settingsHash(b); err != nil || bytes.Equal(hash, f.Settings) {
		return b, "", err
	}
	return nil, "", busyError(waits)
}

// Acknowledge returns the fence for the response to a call on a bucket that the caller was allowed to make. state is
// that of the response, or nil. Its mark changes when this store learns that it has gone back in time.
func (s *Service) Acknowledge(ctx context.Context, acct objects.Account, bucket, call string, f *sitepb.Fence, state *sitepb.BucketState) (*sitepb.Fence, error) {
	if f == nil {
		return nil, nil
	}
	store, err := s.trustedStore(ctx, acct, bucket, f)
	if err != nil {
		return nil, err
	}
	mine, life, err := s.exchangeFences(ctx, fenceExchange{store: store, theirs: f, changes: carriesChanges(call)})
	if state != nil {
		state.Mark = markInLife(state.Mark, life)
	}
	return mine, err
}

// markInLife returns the mark that a bucket has in a life of this store.
func markInLife(mark, life string) string {
	if life == "" {
		return mark
	}
	return mark + "-" + life
}

// trustedStore returns the store that a fence names, or "" if the caller may not speak for it. Its word can make this
// store give up its homes or its role, so it needs the rights with which it could take them anyway. bucket may be "".
func (s *Service) trustedStore(ctx context.Context, acct objects.Account, bucket string, f *sitepb.Fence) (string, error) {
	all, err := s.cfg.Sites.List(ctx)
	d := siteDirectory(all)
	switch {
	case err != nil || d.name(f.Store) == "":
		return "", err
	case acct.Is(s.cfg.Accounts[0].ID):
		return f.Store, nil
	}
	st, err := s.authority(ctx)
	if err != nil || bucket == "" || st.role.active() && st.role.Peer == f.Store {
		return "", err
	}
	b, err := s.bucket(ctx, bucket)
	if err != nil || !slices.ContainsFunc(d.peers(b), func(p peer) bool { return p.store == f.Store }) {
		return "", err
	}
	if _, err := s.cfg.Objects.ReplicaState(ctx, acct, bucket, []*sitepb.Need{{}}); errs.Is(err, errs.AccessDenied) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	return f.Store, nil
}

// Serve handles a call of failover.proto from another site, which has signed it with secret.
func (s *Service) Serve(ctx context.Context, acct objects.Account, secret, call string, message []byte) ([]byte, error) {
	if err := s.checkSiteCall(ctx, acct, call, message); err != nil {
		return nil, err
	}
	f, err := sitepb.FenceOf(message)
	if err != nil {
		return nil, malformedError()
	}
	if f == nil { // of a plan, or of an older site, whose failovers and revocations must still arrive
		return s.dispatch(ctx, acct, secret, call, message)
	}
	// This comes first, so that a store knows that it is behind before the call gives it a role or a home.
	c := fenceExchange{store: f.Store}
	var homes sitepb.HomesRequest
	if len(c.store) > idBytesMax || (call == sitepb.CallHomes && (proto.Unmarshal(message, &homes) != nil || len(homes.Buckets) > offersMax)) {
		return nil, malformedError()
	}
	for _, offer := range append([]*sitepb.HomeOffer{{}}, homes.Buckets...) {
		if store, err := s.trustedStore(ctx, acct, offer.Bucket, f); unlessDeleted(err) != nil {
			return nil, err
		} else if store != "" {
			c.theirs = f
			break
		}
	}
	mine, _, err := s.exchangeFences(ctx, c)
	if err != nil {
		return nil, err
	}
	out, err := s.dispatch(ctx, acct, secret, call, message)
	if err != nil {
		return nil, err
	}
	st, err := s.freshAuthority(ctx)
	if err != nil {
		return nil, err
	}
	mine.Yields = slices.Contains(st.Behind, f.Store)
	return sitepb.WithFence(out, mine)
}
