package overview

import (
	"strings"
	"testing"

	"cairn/server/status"
)

func TestGroupWithoutALeaderNamesTheDriveIfItsNodeResponds(t *testing.T) {
	g := &status.Group{Voters: 2, Replicas: []status.Replica{
		{Node: "a", Drive: "d1", Voter: true, State: "follower"}, {Node: "a", Drive: "d2", Voter: true, State: "not reached"},
	}}
	if got := explainNoLeader(g); !strings.Contains(got, "Bring back drive d2.") {
		t.Errorf("got %q, want the missing drive", got)
	}
}
