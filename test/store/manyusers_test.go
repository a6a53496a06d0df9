//go:build long

package store

import (
	"context"
	"fmt"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/server/core"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/iamtest"
	"cairn/test/testkit/memfs"
)

// rowsRead counts the rows of identities that are read.
type rowsRead struct {
	iam.Meta
	n int
}

func (m *rowsRead) Configuration(ctx context.Context, fn func(sysstate.Reader) error) error {
	return m.Meta.Configuration(ctx, func(r sysstate.Reader) error { return fn(countedRows{r, m}) })
}

type countedRows struct {
	sysstate.Reader
	m *rowsRead
}

func (r countedRows) Identities(keys ...string) ([]*metapb.SysIdentity, error) {
	r.m.n += len(keys)
	return r.Reader.Identities(keys...)
}

func (r countedRows) IdentityPage(prefix, after string, max int) ([]sysstate.Identity, bool, error) {
	r.m.n += max
	return r.Reader.IdentityPage(prefix, after, max)
}

// many contains users and policies that are created in memory, because in a store each one would take a commit.
type many struct {
	*testing.T
	m               *iamtest.Meta
	d               *iam.Directory
	users, policies int
}

func newMany(t *testing.T) *many {
	t.Helper()
	m := &many{T: t, m: &iamtest.Meta{}}
	s, err := iam.New(iamtest.Config(m.m))
	if err == nil {
		m.d, err = s.In("root-id")
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// add creates policies and users, each with a key and a policy, until there are this many.
func (m *many) add(users, policies int) {
	m.Helper()
	ctx := m.Context()
	for ; m.policies < policies; m.policies++ {
		if _, err := m.d.CreatePolicy(ctx, fmt.Sprint("p", m.policies), "", "", iamtest.ReadPhotos, nil); err != nil {
			m.Fatal(err)
		}
	}
	for ; m.users < users; m.users++ {
		name := fmt.Sprint("u", m.users)
		_, err := m.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: name})
		if err == nil {
			err = m.d.Attach(ctx, iam.KindUser, name, fmt.Sprintf("arn:aws:iam::%s:policy/p%d", m.d.Number(), m.users%policies))
		}
		if err == nil {
			_, _, err = m.d.CreateKey(ctx, name)
		}
		if err != nil {
			m.Fatal(err)
		}
	}
}

// into copies all rows into a store.
func (m *many) into(c *core.Core) {
	m.Helper()
	op := &metapb.ChangeIdentitiesOp{}
	send := func() {
		if _, err := c.Meta.Sys(m.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: op}}); err != nil {
			m.Fatal(err)
		}
		op = &metapb.ChangeIdentitiesOp{}
	}
	for key, row := range m.m.Rows() {
		op.Changes = append(op.Changes, &metapb.IdentityChange{Key: key, Whatever: true, Change: metapb.IdentityChange_PUT, Value: row.Value})
		if len(op.Changes) == sysstate.IdentityKeysMax {
			send()
		}
	}
	send()
}

// TestManyUsers checks a store with 100,000 users and 10,000 policies. The first request of a user must read no more
// than with a single user, and a start must take less than two seconds more.
func TestManyUsers(t *testing.T) {
	const users, policies = 100_000, 10_000
	o := harness.Options{FS: memfs.New(), Dir: "/data", Zones: 1, DrivesPerZone: 1}
	ctx := t.Context()
	var c *core.Core
	var d *iam.Directory
	open := func() time.Duration {
		t.Helper()
		began := time.Now()
		c = harness.MustOpen(t, o)
		s, err := iam.New(iamtest.Config(c.Meta))
		if err == nil {
			d, err = s.In("root-id")
		}
		if err == nil {
			_, err = d.Summary(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	// first returns how many rows the first request of a user reads on a gateway with empty caches.
	first := func(i int) int {
		t.Helper()
		keys, err := d.Keys(ctx, fmt.Sprint("u", i))
		if err != nil {
			t.Fatal(err)
		}
		m := &rowsRead{Meta: c.Meta}
		s, err := iam.New(iamtest.Config(m))
		if err != nil {
			t.Fatal(err)
		}
		if who, err := s.Credential(ctx, keys[0].ID); err != nil || !iamtest.May(who.Identity, "s3:GetObject") {
			t.Fatal(who, err)
		}
		return m.n
	}
	empty := open()
	made := newMany(t)
	made.add(1, 1)
	made.into(c)
	one := first(0)
	made.add(users, policies)
	made.into(c)
	if many := first(users / 2); many != one {
		t.Errorf("%d rows read among %d users, %d when there was one", many, users, one)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	full := open()
	defer c.Close()
	t.Logf("a start takes %v without users, %v with them; a first request reads %d rows", empty, full, one)
	if full > empty+2*time.Second {
		t.Errorf("a start takes %v, and %v without users", full, empty)
	}
}
