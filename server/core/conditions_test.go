package core

import (
	"strings"
	"testing"
	"time"

	"cairn/s3api/kms"
)

func TestKeyServiceTrouble(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, x := range []struct {
		state kms.ServiceState
		want  string
	}{
		{kms.ServiceState{Health: kms.Reachable}, ""},
		{kms.ServiceState{Health: kms.Reachable, Expires: now.Add(30 * 24 * time.Hour)}, ""},
		{kms.ServiceState{Health: kms.Reachable, Expires: now.Add(24 * time.Hour)}, "expires on 1970-01-02"},
		{kms.ServiceState{Health: kms.Refused, Why: "permission denied"}, "permission denied"},
		{kms.ServiceState{Health: kms.Unreachable, Why: "timeout"}, "timeout"},
	} {
		if got := keyServiceTrouble(&x.state, now).Text; !strings.Contains(got, x.want) || (got == "") != (x.want == "") {
			t.Errorf("%+v: %q", x.state, got)
		}
	}
}
