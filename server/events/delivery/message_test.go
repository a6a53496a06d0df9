package delivery

import (
	"strings"
	"testing"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
)

func TestEventBridgeMessageHasTheAccountNumber(t *testing.T) {
	row := &metapb.EventRow{Type: uint32(notification.ObjectCreatedPut), Owner: strings.Repeat("ab", 32), Bridge: true}
	got := string(Message(rangestate.EventItem{Row: row}, &metapb.SysTarget{Name: rangestate.DefaultBus}).Body)
	if want := `"account":"` + policy.AccountNumber(row.Owner) + `"`; !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestNoFormatNamesTheNullVersion(t *testing.T) {
	for _, to := range []*metapb.SysTarget{{Name: "t"}, {Name: "t", CloudEvents: true}, {Name: "t", MinioFormat: true}, {Name: rangestate.DefaultBus}} {
		for _, null := range []bool{true, false} {
			row := &metapb.EventRow{Type: uint32(notification.ObjectCreatedPut), Target: "t", Bridge: true, Versioned: true, VersionSeq: 1, NullVersion: null}
			got := string(Message(rangestate.EventItem{Row: row}, to).Body)
			if named := strings.Contains(got, "versionId") || strings.Contains(got, "version-id"); named == null {
				t.Errorf("got %s, want a version ID: %t", got, !null)
			}
		}
	}
}
