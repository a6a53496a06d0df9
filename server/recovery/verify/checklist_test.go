package verify

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// checkedStore is a world in which every step can check everything.
type checkedStore struct {
	*world
	cfg   Config
	files FileCheck
	node  topology.NodeID // of the first drive
}

func newCheckedStore(t *testing.T) *checkedStore {
	s := &checkedStore{world: newWorld(), files: FileCheck{Checked: map[topology.NodeID]*NodeFiles{}}}
	s.fill()
	s.cfg = s.config(t)
	top, group := *s.Topology(), topology.Group{ID: topology.FirstRange}
	for _, r := range s.replicas {
		group.Replicas = append(group.Replicas, topology.Replica{ID: r.ID, Drive: r.Drive, Voter: true})
	}
	top.Groups, top.Drives, s.node = map[topology.GroupID]topology.Group{group.ID: group}, maps.Clone(top.Drives), "a1"
	files := &NodeFiles{DataDir: true}
	for _, drive := range s.cfg.Drives {
		d := top.Drives[drive.ID]
		d.Node = s.node
		top.Drives[d.ID] = d
		files.Drives = append(files.Drives, DriveFiles{Drive: d.ID.String(), Index: true, Keys: true, Metadata: true})
	}
	s.files.Checked[s.node] = files
	s.cfg.Topology, s.cfg.Voters = func() *topology.Topology { return &top }, func() int { return 3 }
	s.cfg.CheckFiles = func(context.Context) FileCheck { return s.files }
	s.cfg.Others = func(context.Context, func(status.Problem)) error { return nil }
	return s
}

func TestReportListsWhatNoStepHasChecked(t *testing.T) {
	first := func(s *checkedStore) *DriveFiles { return &s.files.Checked[s.node].Drives[0] }
	for name, c := range map[string]struct {
		cause func(*checkedStore)
		want  string
	}{
		"nothing":          {func(*checkedStore) {}, ""},
		"an index":         {func(s *checkedStore) { first(s).Index = false }, "the index of drive /drive-1"},
		"keys on a drive":  {func(s *checkedStore) { first(s).Keys = false }, "the key files of drive /drive-1"},
		"logs and tables":  {func(s *checkedStore) { first(s).Metadata = false }, "the metadata files of drive /drive-1"},
		"a data directory": {func(s *checkedStore) { s.files.Checked[s.node].DataDir = false }, "the key files of node a1"},
		"a restarted node": {func(s *checkedStore) { s.files.Checked = nil }, "the index of drive /drive-6"},
		"a missing voter":  {func(s *checkedStore) { s.replicas = s.replicas[:2] }, itemReplicas},
		"a missing group":  {func(s *checkedStore) { s.replicas = nil }, itemReplicas},
		"a late replica":   {func(s *checkedStore) { s.replicas[0].Applied, s.replicas[0].Hash = 6, []byte("old") }, itemReplicas},
		"an absent voter":  {func(s *checkedStore) { s.replicas[0].Err = errs.New(errs.Unavailable, "", "", "away") }, itemReplicas},
		"no system check":  {func(s *checkedStore) { s.cfg.Others = nil }, itemSystem},
		"a whole drive": {func(s *checkedStore) {
			s.cfg.Drives, *first(s) = s.cfg.Drives[1:], DriveFiles{}
		}, "drive " + newWorld().Drive(1).ID.Short()},
		"a failed scan": {func(s *checkedStore) {
			s.cfg.Drives[0].Scan = func(context.Context, uint64, func(Frame) error) error { return errors.New("closed") }
		}, "the shards of drive /drive-1"},
		"a damaged table": {func(s *checkedStore) {
			s.files.Damaged = []status.Problem{{Kind: KindReplica}}
		}, "the objects and their metadata"},
	} {
		s := newCheckedStore(t)
		c.cause(s)
		r, err := Run(t.Context(), s.cfg)
		listed := slices.ContainsFunc(r.NotChecked, func(n status.NotChecked) bool { return n.What == c.want && n.Why != "" })
		if err != nil || r.Passed() != (c.want == "") || (c.want != "" && !listed) {
			t.Errorf("%s: got the problems %v, and did not check %q (%v), want %q", name, r.Problems, r.NotChecked, err, c.want)
		}
	}
}
