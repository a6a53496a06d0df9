package overview

import (
	"strings"
	"testing"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

func TestStatusSaysWhyANodeMayNotStopAndWhetherWaitingHelps(t *testing.T) {
	oneZone := func(s *judgedStore) {
		s.Evidence.Topology.PGs[999] = topology.PG{
			ID: 999, Class: storage.OnezoneIA, Scheme: storage.Scheme{K: 1},
			Drives: []storage.DriveID{{1}}, DirtySince: []storage.Epoch{0},
		}
		s.Usage.Classes = []status.ClassUsage{{Class: string(storage.OnezoneIA), Objects: 1}}
	}
	behind := func(s *judgedStore) { s.Groups[0].Replicas[2].State = "catching up" }
	for name, c := range map[string]struct {
		cause func(*judgedStore)
		want  string
	}{
		"nothing":            {func(*judgedStore) {}, "may stop now"},
		"an object":          {oneZone, "needed. Objects in ONEZONE_IA are unreadable"},
		"a voter behind":     {behind, "do not stop it yet. Other nodes have"},
		"both":               {func(s *judgedStore) { oneZone(s); behind(s) }, "do not stop it yet"},
		"the only voter":     {func(s *judgedStore) { s.Groups[0].Replicas = s.Groups[0].Replicas[:1] }, "needed. The store is unavailable"},
		"a silent node":      {func(s *judgedStore) { s.Nodes[2].Silent = true }, "do not stop it yet. Node c1 does not respond"},
		"incomplete uploads": {func(s *judgedStore) { s.UploadRepairs = true }, "do not stop it yet. Some objects or uploads lack shards"},
	} {
		s := newJudgedStore(t, 1, "a1", "b1", "c1")
		c.cause(s)
		var text strings.Builder
		show.StatusAll(&text, s.judged(), s.Started)
		_, nodes, _ := strings.Cut(text.String(), "\nNODES\n")
		if first, _, _ := strings.Cut(nodes, "\n"); !strings.Contains(first, c.want) {
			t.Errorf("%s: got %q, want %q", name, first, c.want)
		}
	}
}
