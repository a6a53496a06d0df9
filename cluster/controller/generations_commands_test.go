package controller

import (
	"testing"

	"cairn/cluster"
	"cairn/proto/metapb"
)

func TestOnlyHousekeepingIsUndoneWithoutAnOperator(t *testing.T) {
	identity := func(key string) *metapb.SysCommand {
		op := &metapb.ChangeIdentitiesOp{Changes: []*metapb.IdentityChange{{Key: "mirror/role"}, {Key: key, Change: metapb.IdentityChange_PUT}}}
		return &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: op}}
	}
	for name, c := range map[string]struct {
		group   cluster.GroupID
		command interface{ MarshalVT() ([]byte, error) }
		want    bool
	}{
		"tick":          {cluster.FirstRange, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}}, true},
		"part":          {cluster.FirstRange, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutPart{PutPart: &metapb.PutPartOp{}}}, false},
		"unknown":       {cluster.FirstRange, &metapb.RangeCommand{}, false},
		"LDAP settings": {cluster.SystemGroup, identity("ldap/settings"), false},
		"audit trail":   {cluster.SystemGroup, identity("audit/trail"), false},
		"unknown row":   {cluster.SystemGroup, identity("new/setting"), false},
		"usage":         {cluster.SystemGroup, identity("usage/1"), true},
	} {
		data, err := c.command.MarshalVT()
		if got := (stateReader{}).IsHousekeeping(c.group, data); err != nil || got != c.want {
			t.Errorf("%s counts as housekeeping: %t (%v), want %t", name, got, err, c.want)
		}
	}
}
