// Package iamtest has what tests of identities share: rows in memory in place of the system group, and a test that both
// must pass.
package iamtest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
)

// Meta keeps rows as the system group does. Its zero value is ready.
type Meta struct {
	mu      sync.Mutex
	rows    map[string]*metapb.SysIdentity
	mark    uint64
	cut     bool
	reads   int
	changes int
	// Format is that of the store; 0: the newest.
	Format topology.Format
	// Now is the store's time; nil: the clock's.
	Now func() time.Time
	// Before, if not nil, is called before each change, which may make one of its own.
	Before func(*metapb.ChangeIdentitiesOp)
}

// Accounts are those of Open: the root account and another one.
func Accounts() []iam.Account {
	return []iam.Account{{ID: "root-id", Name: "root"}, {ID: "other-id", Name: "other"}}
}

// Config is one for a Service over m.
func Config(m iam.Meta) iam.Config {
	key := seal.Key{1, 2, 3}
	return iam.Config{Meta: m, Accounts: Accounts(), Seal: func() ([]seal.Key, error) { return []seal.Key{key}, nil }}
}

// Reads is how often rows were read.
func (m *Meta) Reads() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reads
}

// Changes is how many changes were made.
func (m *Meta) Changes() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changes
}

// Rows is a copy of all rows.
func (m *Meta) Rows() map[string]*metapb.SysIdentity {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.rows)
}

// Clone returns a copy that later changes do not reach.
func (m *Meta) Clone() *Meta {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Meta{rows: maps.Clone(m.rows), mark: m.mark, Format: m.Format, Now: m.Now}
}

// Damage changes a row's value behind everybody's back, as a mistake would.
func (m *Meta) Damage(key string, value []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mark++
	m.rows[key] = &metapb.SysIdentity{Generation: m.mark, Value: value}
}

// Touch is a change of the configuration that is no business of identities.
func (m *Meta) Touch() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mark++
}

// CutOff takes this gateway's lease, or gives it back.
func (m *Meta) CutOff(cut bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cut = cut
}

// ConfigMark implements iam.Meta.
func (m *Meta) ConfigMark() (uint64, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mark, !m.cut
}

// Configuration implements iam.Meta.
func (m *Meta) Configuration(ctx context.Context, fn func(sysstate.Reader) error) error {
	return m.System(ctx, fn)
}

// System implements iam.Meta.
func (m *Meta) System(ctx context.Context, fn func(sysstate.Reader) error) error {
	m.mu.Lock()
	cut := m.cut
	m.mu.Unlock()
	if cut {
		return errs.New(errs.Unavailable, "test", "", "this node is cut off")
	}
	return fn(reader{m: m})
}

// Sys implements iam.Meta.
func (m *Meta) Sys(_ context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	op := cmd.Op.(*metapb.SysCommand_ChangeIdentities).ChangeIdentities
	now := time.Now
	if m.Now != nil {
		now = m.Now
	}
	res := &metapb.SysResult{Ok: true, TimeMs: now().UnixMilli()}
	if len(op.Changes) == 0 {
		return res, nil
	}
	if m.Before != nil {
		m.Before(op)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	seen := map[string]bool{}
	for _, c := range op.Changes {
		if seen[c.Key] || len(op.Changes) > sysstate.IdentityKeysMax || len(c.Value) > sysstate.IdentityValueBytes || len(c.Key) > sysstate.IdentityKeyBytes {
			return nil, errs.New(errs.InvalidArgument, "test", c.Key, "what the system group would refuse")
		}
		seen[c.Key] = true
		if !c.Whatever && m.rows[c.Key].GetGeneration() != c.IfGeneration {
			return nil, errs.New(errs.Conflict, "test", "", c.Key)
		}
	}
	if m.changes++; !op.Quiet {
		m.mark++
	}
	for _, c := range op.Changes {
		switch c.Change {
		case metapb.IdentityChange_PUT:
			if m.rows == nil {
				m.rows = map[string]*metapb.SysIdentity{}
			}
			m.rows[c.Key] = &metapb.SysIdentity{Generation: max(m.rows[c.Key].GetGeneration(), m.mark) + 1, Value: c.Value}
		case metapb.IdentityChange_REMOVE:
			delete(m.rows, c.Key)
		}
	}
	return res, nil
}

// reader is a sysstate.Reader of identities; its other methods panic.
type reader struct {
	sysstate.Reader
	m *Meta
}

func (r reader) Store() (*metapb.SysStore, error) {
	return &metapb.SysStore{StoreFormat: uint32(cmp.Or(r.m.Format, topology.FormatNewest))}, nil
}

func (r reader) Identities(keys ...string) ([]*metapb.SysIdentity, error) {
	if len(keys) > sysstate.IdentityKeysMax {
		return nil, fmt.Errorf("%d keys at once", len(keys))
	}
	r.m.mu.Lock()
	defer r.m.mu.Unlock()
	r.m.reads++
	out := make([]*metapb.SysIdentity, len(keys))
	for i, k := range keys {
		out[i] = r.m.rows[k]
	}
	return out, nil
}

func (r reader) IdentityPage(prefix, after string, max int) (page []sysstate.Identity, more bool, err error) {
	r.m.mu.Lock()
	defer r.m.mu.Unlock()
	r.m.reads++
	for _, k := range slices.Sorted(maps.Keys(r.m.rows)) {
		if !strings.HasPrefix(k, prefix) || k <= after {
			continue
		}
		if len(page) == max {
			return page, true, nil
		}
		page = append(page, sysstate.Identity{Key: k, Row: r.m.rows[k]})
	}
	return page, false, nil
}

// BucketByName returns NoSuchBucket, because a Meta has only identities.
func (reader) BucketByName(name string) (*metapb.SysBucket, error) {
	return nil, errs.New(errs.NoSuchBucket, "bucket", name, "")
}

// Drop removes a row that an earlier format did not have.
func (m *Meta) Drop(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mark++
	delete(m.rows, key)
}

// DropFields removes fields that an earlier format did not have from the rows with a prefix. It panics if no row has one.
func (m *Meta) DropFields(prefix string, names ...string) {
	found := false
	for key, row := range m.Rows() {
		var fields map[string]json.RawMessage
		if !strings.HasPrefix(key, prefix) || rows.Decode("test", key, row.Value, &fields) != nil {
			continue
		}
		before := len(fields)
		for _, name := range names {
			delete(fields, name)
		}
		if len(fields) == before {
			continue
		}
		value, err := rows.Encode(fields, topology.FormatNewest)
		if err != nil {
			panic(err)
		}
		m.Damage(key, value)
		found = true
	}
	if !found {
		panic(fmt.Sprintf("no row with the prefix %q has one of the fields %q", prefix, names))
	}
}
