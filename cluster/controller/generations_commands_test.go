package controller

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

func TestOnlyHousekeepingIsUndoneWithoutAnOperator(t *testing.T) {
	identity := func(key string) *metapb.SysCommand {
		op := &metapb.ChangeIdentitiesOp{Changes: []*metapb.IdentityChange{{Key: "mirror/role"}, {Key: key, Change: metapb.IdentityChange_PUT}}}
		return &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: op}}
	}
	for name, c := range map[string]struct {
		group   topology.GroupID
		command interface{ MarshalVT() ([]byte, error) }
		want    bool
	}{
		"tick":          {topology.FirstRange, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}}, true},
		"part":          {topology.FirstRange, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutPart{PutPart: &metapb.PutPartOp{}}}, false},
		"unknown":       {topology.FirstRange, &metapb.RangeCommand{}, false},
		"LDAP settings": {topology.SystemGroup, identity("ldap/settings"), false},
		"audit trail":   {topology.SystemGroup, identity("audit/trail"), false},
		"unknown row":   {topology.SystemGroup, identity("new/setting"), false},
		"usage":         {topology.SystemGroup, identity("usage/1"), true},
	} {
		data, err := c.command.MarshalVT()
		if got := (stateReader{}).IsHousekeeping(c.group, data); err != nil || got != c.want {
			t.Errorf("%s counts as housekeeping: %t (%v), want %t", name, got, err, c.want)
		}
	}
}
