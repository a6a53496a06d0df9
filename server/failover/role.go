package failover

import (
	"cmp"
	"context"
	"time"

	"cairn/cluster/sysstate"
	"cairn/proto/sitepb"
	"cairn/s3api/iam"
	"cairn/s3api/rows"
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
}

func (r *roleRow) active() bool { return r.Primary != "" }

// follows reports whether this store is the secondary of a store.
func (r *roleRow) follows(store string) bool {
	return r.active() && r.Primary == r.Peer && r.Peer == store
}

func (r *roleRow) wire() *sitepb.Role {
	return &sitepb.Role{Number: r.Number, Primary: r.Primary, Versioning: r.Versioning}
}

func (r *roleRow) below(other *sitepb.Role) bool {
	return cmp.Or(cmp.Compare(r.Number, other.GetNumber()), cmp.Compare(r.Primary, other.GetPrimary())) < 0
}

// readOnly returns why this store rejects changes of what is replicated, or "".
func (r *roleRow) readOnly() string {
	switch {
	case r.follows(r.Peer):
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
		if !before.active() {
			*state = stateRow{Ticket: state.Ticket}
		}
		state.Ticket++
		return cmp.Or(t.Put(roleKey, role), t.Put(stateKey, state), iam.SetReadOnly(t, role.readOnly()))
	})
	return role, err
}

// changeState is like changeRole, for the state. fn must not change the role.
func (s *Service) changeState(ctx context.Context, fn func(*roleRow, *stateRow) error) error {
	return rows.Change(ctx, quiet{s.cfg.Meta}, operation, func(t *rows.Tx) error {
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
			return malformed()
		}
		stepsDown = r.Primary == s.self() && theirs.Primary == from
		r.Number, r.Primary, r.Versioning, r.Moving = theirs.Number, theirs.Primary, theirs.Versioning, false
		return nil
	})
	if err == nil && stepsDown {
		s.cfg.Logger.Warn("another site has taken over as the primary", "site", role.Site)
	}
	return role, err
}

// contact exchanges roles with the other store, and reports whether both have the same settings.
func (s *Service) contact(ctx context.Context, role *roleRow) (now *roleRow, equal bool, err error) {
	hash, err := s.hash(ctx)
	if err != nil {
		return role, false, err
	}
	out := &sitepb.RoleResponse{}
	if err := s.call(ctx, role.Site, sitepb.CallRole, &sitepb.RoleRequest{Store: s.self(), Role: role.wire(), Hash: hash}, out); err != nil {
		return role, false, err
	}
	switch {
	case out.Store != role.Peer:
		return role, false, otherStore(role.Site)
	case out.Role == nil:
		return role, false, refuse("site %s does not replicate with this store: run 'cairn replication mirror %s' on the primary, or 'cairn replication mirror --stop' here", role.Site, role.Site)
	}
	if now, err = s.adoptRole(ctx, out.Store, out.Role); err != nil {
		return role, false, err
	}
	return now, string(hash) == string(out.Hash), nil
}

func (s *Service) serveRole(ctx context.Context, in *sitepb.RoleRequest) (*sitepb.RoleResponse, error) {
	out := &sitepb.RoleResponse{Store: s.self()}
	role, err := s.adoptRole(ctx, in.Store, in.Role)
	if err != nil || role.Peer != in.Store || in.Store == "" {
		return out, err
	}
	out.Role = role.wire()
	if out.Hash, err = s.hash(ctx); err != nil || !role.follows(in.Store) || string(out.Hash) != string(in.Hash) {
		return out, err
	}
	return out, s.changeState(ctx, func(_ *roleRow, state *stateRow) error {
		state.Equal = s.cfg.Now().UTC()
		return nil
	})
}
