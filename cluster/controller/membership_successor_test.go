package controller

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
)

func TestMachineWithTheDrivesOfALeavingNodeIsToldHowToKeepThem(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1", "b1", "c1")
		m.within(2*time.Minute, "three nodes", func() string { return m.settled(3, 1) })
		m.n("b1").kill()
		time.Sleep(10 * time.Second) // until it is down
		ctl, token := m.n("a1").p.ctl, bytes.Repeat([]byte{0xff}, 16)
		testkit.Must(t, ctl.NewToken(t.Context(), token, time.Hour))
		j := JoinRequest{Token: token, Key: []byte("new"), Node: "b1", Drives: plan.NodeRemoval(ctl.Topology(), "b1").Drives}
		for _, step := range []struct {
			leaving bool
			want    string
		}{{true, "'cairn cluster leave b1 --cancel'"}, {false, "this machine takes its place at"}} {
			testkit.Must(t, ctl.Leave(t.Context(), "b1", step.leaving))
			_, err := ctl.admitSuccessor(t.Context(), j, nil)
			if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), step.want) {
				t.Errorf("want the machine to wait with %q, got %v", step.want, err)
			}
		}
	})
}
