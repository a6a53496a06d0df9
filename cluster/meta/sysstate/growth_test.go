package sysstate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// Every command has a growth class. However full the drives are, a bucket can be deleted, and a drive or a rule that
// frees space can be added.
func TestGrowthOfEveryCommand(t *testing.T) {
	grows := map[string]bool{"create_bucket": true, "put_target": true, "put_token": true}
	ops := (&metapb.SysCommand{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		m := (&metapb.SysCommand{}).ProtoReflect()
		m.Set(ops.Get(i), m.NewField(ops.Get(i)))
		name := string(ops.Get(i).Name())
		if got, known := growth(m.Interface().(*metapb.SysCommand)); !known || (got != topology.GrowthNone) != grows[name] {
			t.Errorf("%s: growth %d, known %v: decide in growth.go what a full drive does to it", name, got, known)
		}
	}
	full := func(key string) topology.Growth {
		g, _ := growth(&metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: &metapb.ChangeIdentitiesOp{Changes: []*metapb.IdentityChange{{Key: key, Change: metapb.IdentityChange_PUT}}}}})
		return g
	}
	if full(AlarmsKey) != topology.GrowthNone || full("iam/user") == topology.GrowthNone {
		t.Error("a full store can write down its first alarm, and no new user")
	}
}
