package sysstate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

func putIdentity(key, value string, generation uint64) *metapb.IdentityChange {
	return &metapb.IdentityChange{Key: key, IfGeneration: generation, Change: metapb.IdentityChange_PUT, Value: []byte(value)}
}

func change(changes ...*metapb.IdentityChange) *metapb.ChangeIdentitiesOp {
	return &metapb.ChangeIdentitiesOp{Changes: changes}
}

func TestIdentities(t *testing.T) {
	s := newSim(t)
	generation := func(key string) uint64 {
		t.Helper()
		rows, err := NewView(s.db).Identities(key)
		if err != nil || len(rows) != 1 {
			t.Fatal(rows, err)
		}
		return rows[0].GetGeneration()
	}
	if r := s.ok(change(putIdentity("u/ann", "1", 0), putIdentity("u/bob", "2", 0))); r.Config == 0 {
		t.Error("gateways hold on to who may do what")
	}
	ann, bob := generation("u/ann"), generation("u/bob")
	s.refused(errs.Conflict, change(putIdentity("u/ann", "3", 0)))
	if r := s.refused(errs.Conflict, change(putIdentity("u/bob", "3", bob), &metapb.IdentityChange{Key: "u/ann", IfGeneration: ann + 1})); r.Detail != "u/ann" {
		t.Error(r.Detail)
	}
	s.ok(change(putIdentity("u/bob", "3", bob), &metapb.IdentityChange{Key: "u/ann", IfGeneration: ann}))
	s.ok(change(&metapb.IdentityChange{Key: "u/ann", IfGeneration: ann, Change: metapb.IdentityChange_REMOVE}))
	s.ok(change(putIdentity("u/ann", "4", 0)))
	if generation("u/ann") == ann {
		t.Error("who read the row before takes the one that came again for it")
	}
	if r := s.ok(&metapb.ChangeIdentitiesOp{Quiet: true, Changes: []*metapb.IdentityChange{{Key: "used/ann", Whatever: true, Change: metapb.IdentityChange_PUT}}}); r.Config != 0 {
		t.Error("every gateway is asked for what nobody decides by")
	}
	s.refused(errs.InvalidArgument, change(putIdentity("", "", 0)))
	s.refused(errs.InvalidArgument, change(putIdentity("\xff", "", 0)))
	s.refused(errs.InvalidArgument, change(putIdentity("a", "", 0), putIdentity("a", "", 0)))
	s.refused(errs.EntityTooLarge, change(putIdentity("a", strings.Repeat("x", IdentityValueBytes+1), 0)))
	s.refused(errs.EntityTooLarge, change(make([]*metapb.IdentityChange, IdentityKeysMax+1)...))
	if rows, err := NewView(s.db).Identities("u/bob", "none", "u/ann"); err != nil || string(rows[0].Value) != "3" || rows[1] != nil || string(rows[2].Value) != "4" {
		t.Error(rows, err)
	}
}

// An earlier release would stop at the command.
func TestIdentitiesNeedTheFormat(t *testing.T) {
	s := &sim{t: t, db: openDB(t), m: New(), ms: 1000}
	op := initOp()
	op.StoreFormat = 0
	b := s.db.NewBatch()
	if err := Birth(b, op, 1000); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	s.refused(errs.Unavailable, change(putIdentity("u/ann", "1", 0)))
}

func TestIdentityPage(t *testing.T) {
	s := newSim(t)
	for i := range 10 {
		s.ok(change(putIdentity(fmt.Sprintf("u/%d", i), strings.Repeat("x", 1000), 0), putIdentity(fmt.Sprintf("v/%d", i), "", 0), putIdentity(fmt.Sprintf("t/%d", i), "", 0)))
	}
	for _, c := range []struct{ max, bytes int }{{100, 1 << 20}, {3, 1 << 20}, {100, 1}, {100, 2500}} {
		got, after := 0, ""
		for more := true; more; {
			page, m, err := IdentityPage(s.db, "u/", after, c.max, c.bytes)
			if err != nil || len(page) == 0 || len(page) > c.max {
				t.Fatal(len(page), err)
			}
			for _, id := range page {
				if want := fmt.Sprintf("u/%d", got); id.Key != want || len(id.Row.Value) != 1000 {
					t.Fatalf("%s, want %s", id.Key, want)
				}
				got++
			}
			after, more = page[len(page)-1].Key, m
		}
		if got != 10 {
			t.Errorf("%+v: %d rows", c, got)
		}
	}
}
