package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects/rows"
)

const (
	roleKey  = "mirror/role"
	stateKey = "mirror/state"
)

// roleRow says which of two stores is the primary. It stays after the stores have become independent, so that the other
// one can learn that.
type roleRow struct {
	Site       string `json:"site"` // of the other store
	Peer       string `json:"peer"` // its ID
	Number     uint64 `json:"number"`
	Primary    string `json:"primary,omitempty"` // as in sitepb.Role
	Versioning bool   `json:"versioning,omitempty"`
	Moving     bool   `json:"moving,omitempty"` // this store is the primary, and a failover has begun
}

// stateRow contains what changes often. It is written quietly.
type stateRow struct {
	Ticket   uint64    `json:"ticket,omitempty"` // see sitepb.ApplyRequest
	Equal    time.Time `json:"equal,omitzero"`   // these as in status.Mirror
	Error    string    `json:"error,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	Problems []string  `json:"problems,omitempty"`
	// Synced is the primary's count of configuration changes up to which this secondary has received everything.
	Synced uint64 `json:"synced,omitempty"`
}

func (r *roleRow) active() bool { return r.Primary != "" }

// isSecondaryOf reports whether this store is the secondary of a store.
func (r *roleRow) isSecondaryOf(store string) bool {
	return r.active() && r.Primary == r.Peer && r.Peer == store
}

func (r *roleRow) toProto() *sitepb.Role {
	return &sitepb.Role{Number: r.Number, Primary: r.Primary, Versioning: r.Versioning}
}

func (r *roleRow) below(other *sitepb.Role) bool {
	return cmp.Or(cmp.Compare(r.Number, other.GetNumber()), cmp.Compare(r.Primary, other.GetPrimary())) < 0
}

// readOnly returns why this store rejects changes of what is replicated, or "".
func (r *roleRow) readOnly() string {
	switch {
	case r.isSecondaryOf(r.Peer):
		return "this store is a secondary: change users, permissions and buckets at its primary, site " + r.Site
	case r.Moving:
		return "a failover to site " + r.Site + " is in progress: change users, permissions and buckets there when it is complete"
	}
	return ""
}

func readRole(t *rows.Tx) (*roleRow, *stateRow, error) {
	role, err := rows.GetOrNew[roleRow](t, roleKey)
	if err != nil {
		return nil, nil, err
	}
	state, err := rows.GetOrNew[stateRow](t, stateKey)
	return role, state, err
}

// role returns the store's role and state. They are empty if it never had one.
func (s *Service) role(ctx context.Context) (role *roleRow, state *stateRow, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		role, state, err = readRole(rows.New(r, operation))
		return err
	})
	return role, state, err
}

// changeRole calls fn, possibly more than once, and stores the role that it leaves. A change ends all tickets.
func (s *Service) changeRole(ctx context.Context, fn func(*roleRow) error) (role *roleRow, err error) {
	err = rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) (err error) {
		var state *stateRow
		if role, state, err = readRole(t); err != nil {
			return err
		}
		before := *role
		if err := fn(role); err != nil || *role == before {
			return err
		}
		if !before.active() || before.Peer != role.Peer {
			*state = stateRow{Ticket: state.Ticket}
		}
		// A planned move hands over with the next number, when everything has arrived.
		if planned := before.Moving && role.Number == before.Number+1; before.Primary == s.self() && role.isSecondaryOf(before.Peer) && !planned {
			if err := s.holdUnsent(t); err != nil {
				return err
			}
		}
		state.Ticket, state.Synced = state.Ticket+1, 0
		return cmp.Or(t.Put(roleKey, role), t.Put(stateKey, state), iam.SetReadOnly(t, role.readOnly()))
	})
	return role, err
}

// changeState is like changeRole, for the state. fn must not change the role.
func (s *Service) changeState(ctx context.Context, fn func(*roleRow, *stateRow) error) error {
	return rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) error {
		role, state, err := readRole(t)
		if err == nil {
			err = fn(role, state)
		}
		if err != nil {
			return err
		}
		return t.Put(stateKey, state)
	})
}

// adoptRole takes the role that the store from has sent, if that is this store's peer and the role is higher.
func (s *Service) adoptRole(ctx context.Context, from string, theirs *sitepb.Role) (*roleRow, error) {
	stepsDown := false
	role, err := s.changeRole(ctx, func(r *roleRow) error {
		if stepsDown = false; r.Peer != from || from == "" || !r.below(theirs) {
			return nil
		}
		if p := theirs.Primary; theirs.Number > numberMax || p != "" && p != from && p != s.self() {
			return malformedError()
		}
		stepsDown = r.Primary == s.self() && theirs.Primary == from
		r.Number, r.Primary, r.Versioning, r.Moving = theirs.Number, theirs.Primary, theirs.Versioning, false
		return nil
	})
	if err == nil && stepsDown {
		s.cfg.Logger.Warn("another site has taken over as the primary", "site", role.Site)
		err = s.narrowUnsent(ctx)
	}
	return role, err
}

// contact exchanges roles with the other store, and reports whether both have the same settings.
func (s *Service) contact(ctx context.Context, role *roleRow) (now *roleRow, equal bool, err error) {
	met, err := s.contactAfterPush(ctx, role, push{})
	return cmp.Or(met.role, role), met.equal, err
}

// push identifies the calls "apply" that have sent everything as of a count of configuration changes.
type push struct {
	ticket, config uint64

	rowsRejected bool // the secondary has rejected users or permissions
}

type contactResult struct {
	role  *roleRow
	equal bool
	held  bool // see sitepb.RoleResponse
}

// contactAfterPush is contact after a push, which may be empty. If the other store has gone back in time, this one
// takes over.
func (s *Service) contactAfterPush(ctx context.Context, role *roleRow, sent push) (contactResult, error) {
	sum, err := s.summary(ctx)
	if err != nil {
		return contactResult{}, err
	}
	in, out := &sitepb.RoleRequest{Store: s.self(), Role: role.toProto(), Hash: sum.hash, Config: cmp.Or(sent.config, sum.config), Ticket: sent.ticket}, &sitepb.RoleResponse{}
	if role.Primary == s.self() {
		if in.Local, err = s.peerLocalBuckets(ctx); err != nil {
			return contactResult{}, err
		}
	}
	reply, err := s.callWithFence(ctx, role.Site, sitepb.CallRole, in, out)
	switch {
	case err != nil:
		return contactResult{}, err
	case out.Store != role.Peer:
		return contactResult{}, s.replacedPeerError(ctx, role)
	case out.Role == nil:
		return contactResult{}, refuse("site %s does not replicate with this store: run 'cairn replication mirror %s' on the primary, or 'cairn replication mirror --stop' here", role.Site, role.Site)
	}
	now, err := s.adoptRole(ctx, out.Store, out.Role)
	if err == nil && reply.GetYields() && now.active() {
		now, err = s.takeOver(ctx, now)
	}
	equal := string(sum.hash) == string(out.Hash)
	if err == nil && equal {
		err = s.recordShared(ctx, sum.slots)
	}
	if err == nil && equal && now.isSecondaryOf(out.Store) {
		err = s.changeHold(ctx, func(h *holdRow) { h.Outdated = false })
	}
	if err != nil {
		return contactResult{}, err
	}
	return contactResult{now, equal, out.Held}, nil
}

// replacedPeerError returns the error for a site whose endpoint leads to another store than the peer.
func (s *Service) replacedPeerError(ctx context.Context, role *roleRow) error {
	next := "run 'cairn replication mirror " + role.Site + "' here"
	if role.Primary != s.self() {
		next = "run 'cairn replication failover --force' and then 'cairn replication mirror " + role.Site + "' here"
	}
	if d, err := s.cfg.Sites.List(ctx); err == nil && siteDirectory(d).store(role.Site) == role.Peer {
		next = "register it with --replace, and " + next
	}
	return fmt.Errorf("site %s is another store now: to fill it with the data of this one, %s. If the old store still exists, correct the endpoint instead", role.Site, next)
}

func (s *Service) serveRole(ctx context.Context, in *sitepb.RoleRequest) (*sitepb.RoleResponse, error) {
	out := &sitepb.RoleResponse{Store: s.self()}
	role, err := s.adoptRole(ctx, in.Store, in.Role)
	if err != nil || role.Peer != in.Store || in.Store == "" {
		return out, err
	}
	if out.Held, err = s.holdsAccess(ctx); err != nil {
		return out, err
	}
	sum, err := s.summary(ctx)
	if out.Role, out.Hash = role.toProto(), sum.hash; err != nil || !role.isSecondaryOf(in.Store) {
		return out, err
	}
	if err := s.markLocal(ctx, in.Local); err != nil {
		return out, err
	}
	equal, synced := string(out.Hash) == string(in.Hash), false
	err = s.changeState(ctx, func(role *roleRow, state *stateRow) error {
		if equal {
			state.Equal = s.cfg.Now().UTC()
		}
		if synced = role.Number == in.Role.GetNumber() && (equal || in.Ticket != 0 && in.Ticket == state.Ticket); synced {
			state.Synced = in.Config
		}
		state.Synced = min(state.Synced, in.Config) // the count of a primary goes back with a snapshot
		return nil
	})
	if err == nil && synced {
		err = errors.Join(s.recordShared(ctx, sum.slots), s.changeHold(ctx, func(h *holdRow) { h.Outdated, h.Unsent = false, nil }))
	}
	return out, err
}
