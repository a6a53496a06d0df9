package overview

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"cairn/cluster/plan"
	"cairn/cluster/plan/loss"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// hardware is the drives and voters of a real or an imagined store. It calculates what protection levels give on them.
type hardware struct {
	topology  topology.Topology         // every drive that is not removed is active
	status    status.Status             // nodes, drives and voters, which all work
	homes     []topology.Drive          // see placement.ShardDrives
	sizes     map[storage.DriveID]int64 // from which the automatic level follows
	available map[storage.DriveID]int64 // bytes for shards, including those that are stored
	usage     status.Usage
}

// hardwareOf returns the hardware of a store as if nothing had failed. It fails if a drive's size is unknown.
func hardwareOf(t *topology.Topology, s *status.Status, spaces placement.Spaces) (*hardware, error) {
	h := &hardware{topology: *t, usage: s.Usage}
	h.topology.Drives, h.status.Secrets = maps.Clone(t.Drives), s.Secrets
	for id, d := range t.Drives {
		if d.State != topology.DriveRemoved {
			d.State = topology.DriveActive
			h.topology.Drives[id] = d
		}
	}
	h.homes = placement.ShardDrives(&h.topology)
	var known bool
	if h.sizes, known = spaces.Sizes(h.homes); !known {
		return nil, errors.New("not all drives have reported their size: try again when 'cairn status' shows that all drives are up")
	}
	h.available = freeBytes(h.homes, spaces, s.Drives)
	for _, n := range s.Nodes {
		h.status.Nodes = append(h.status.Nodes, status.Node{Name: n.Name, Zone: n.Zone, State: "active"})
	}
	held := map[string]int64{}
	for _, d := range s.Drives {
		if d.ID != "" && d.State != "removed" {
			h.status.Drives = append(h.status.Drives, status.Drive{ID: d.ID, Node: d.Node, Zone: d.Zone, Path: d.Path, Label: d.Label, State: "active", FileSystem: d.FileSystem})
			held[d.ID] = d.BytesLive + d.BytesDead
		}
	}
	for id := range h.available {
		h.available[id] += held[id.String()]
	}
	for _, g := range s.Groups {
		g.Leader, g.Replicas = "any", slices.Clone(g.Replicas)
		for i := range g.Replicas {
			g.Replicas[i].State = "follower"
		}
		h.status.Groups = append(h.status.Groups, g)
	}
	return h, nil
}

// settle takes the leaving and held drives and nodes away, and puts the voters and the shares of the keys where they
// belong. voters is their configured number, or 0.
func (h *hardware) settle(voters int) {
	t, s, drives := &h.topology, &h.status, plan.VoterCandidates(&h.topology)
	s.Groups = []status.Group{settledVoters(t, voters)}
	split, stays := status.KeySplit{Need: loss.SharesNeeded(drives)}, map[string]bool{}
	for _, d := range drives {
		split.Drives, stays[string(d.Node)] = append(split.Drives, d.ID.String()), true
	}
	s.Drives = slices.DeleteFunc(s.Drives, func(d status.Drive) bool { return !slices.Contains(split.Drives, d.ID) })
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n status.Node) bool { return !stays[n.Name] })
	s.Secrets = slices.Clone(s.Secrets)
	for i, secret := range s.Secrets {
		s.Secrets[i].Nodes = slices.DeleteFunc(slices.Clone(secret.Nodes), func(node string) bool { return !stays[node] })
		if len(secret.Splits) > 0 {
			s.Secrets[i].Splits = []status.KeySplit{split}
		}
	}
}

// withLevel returns the levels after an operator has chosen one for a class, or for the store if class is "".
func (h *hardware) withLevel(class storage.StorageClass, l topology.Level) topology.Protection {
	p := h.topology.Protection
	if class == "" { // this confirms the changes that wait
		p.Layout = plan.ConfirmedLayout(&h.topology)
	}
	if class == "" && l.Mode == topology.LevelAuto {
		l = plan.LimitToMedium(p, placement.AutoLevel(p.Layout, h.homes, h.sizes), h.homes)
	}
	if l.Mode == topology.LevelRedundant { // the controller changes this later, but only for the store
		l.Nodes = class != "" || placement.AutoLevel(p.Layout, h.homes, h.sizes).Nodes
	}
	if p = p.With(class, l); class == "" {
		p.ClassDrives = plan.ClassDrives(&h.topology, p)
	}
	return p
}

// predictedGroups is the number of placement groups of each kind from which a level is judged.
const predictedGroups = 64

// groups returns placement groups like those that the controller creates for a class.
func (h *hardware) groups(p topology.Protection, class storage.StorageClass) (pgs []topology.PG) {
	for _, small := range []bool{false, true} {
		if plan, err := placement.PlanFor(p, class, h.homes, small); err == nil {
			pgs = append(pgs, placement.BuildPGs(plan, h.homes, predictedGroups)...)
		}
	}
	if layers := placement.Capacity(p, class, h.homes, h.available); len(layers) > 1 &&
		placement.HasLevel(&topology.Topology{Protection: p}, class) {
		for _, l := range layers[1:] {
			pgs = append(pgs, l.PGs()...)
		}
	}
	return pgs
}

// obstacle returns why the drives cannot give a class its level, or nil.
func (h *hardware) obstacle(p topology.Protection, class storage.StorageClass) error {
	promise, err := placement.PromiseOf(p, class, h.homes)
	switch {
	case err != nil:
		return errors.New("there is no drive for objects")
	case !promise.Reached && p.Of(class).Mode != topology.LevelUnset:
		return errors.New(promise.Why)
	}
	return nil
}

// votersWith returns the metadata groups that the store will have with some levels. The first level of an upgraded
// store moves its voters, and so does the confirmation of new drives.
func (h *hardware) votersWith(p topology.Protection) []status.Group {
	next, drives := h.topology, plan.VoterCandidates(&h.topology)
	next.Protection = p
	now := h.topology.Protection.Layout
	sameNodes := len(h.status.Nodes) < 2 || plan.VotersByNode(&next, drives) == plan.VotersByNode(&h.topology, drives)
	if len(h.status.Groups) == 0 || sameNodes && p.Layout.SameSharing(now) && slices.Equal(p.Layout.Waiting, now.Waiting) {
		return h.status.Groups
	}
	have := countVoters(h.status.Groups[0])
	if have >= countVoters(settledVoters(&h.topology, 0)) {
		return []status.Group{settledVoters(&next, 0)}
	}
	return []status.Group{settledVoters(&next, max(1, have))} // --meta-voters may limit them
}

func countVoters(g status.Group) (n int) {
	for _, r := range g.Replicas {
		if r.Voter {
			n++
		}
	}
	return n
}

// judge returns the judge of a store that has only a class, when its data and the voters are where some levels want
// them.
func (h *hardware) judge(p topology.Protection, class storage.StorageClass) *judge {
	t, s := h.topology, h.status
	s.Groups, t.Protection, t.PGs = h.votersWith(p), p, map[storage.PGID]topology.PG{}
	for i, pg := range h.groups(p, class) {
		t.PGs[storage.PGID(i+1)] = pg
	}
	return newJudge(Evidence{Topology: &t}, &s)
}

// outcome returns what the levels give a class.
func (h *hardware) outcome(p topology.Protection, class storage.StorageClass) status.Outcome {
	layers := placement.Capacity(p, class, h.homes, h.available)
	o := status.Outcome{
		Level: p.Of(class).String(), UsableBytes: placement.UsableBytes(layers), UnusedBytes: unusedBytes(layers, onMediumOf(p, class, h.homes, h.available)),
		Protection: *h.judge(p, class).protection(class),
	}
	o.ShardsSurviveMore = o.Protection.Planned.Drives > 0 && h.shardsSurvive(p, class).Drives > o.Protection.Planned.Drives
	for _, l := range layers {
		if len(o.Layers) == 0 || l.Bytes > o.UsableBytes/1000 { // the free space of equal drives also differs a little
			o.Layers = append(o.Layers, status.Layer{Scheme: l.Scheme.String(), UsableBytes: l.Bytes})
		}
	}
	return o
}

// alternatives returns the outcomes of all levels that the drives can give a class, or the store if class is "".
func (h *hardware) alternatives(class storage.StorageClass) (all []status.Outcome) {
	levels := []topology.Level{{Mode: topology.LevelAuto}, {Mode: topology.LevelNone}, {Mode: topology.LevelRedundant}}
	for n := 1; n <= topology.LevelDrivesMax; n++ {
		levels = append(levels, topology.Level{Mode: topology.LevelDrives, Drives: n})
	}
	for _, mode := range []topology.LevelMode{topology.LevelNode, topology.LevelZone} {
		levels = append(levels, topology.Level{Mode: mode}, topology.Level{Mode: mode, ExtraDrive: true})
	}
	shown := cmp.Or(class, storage.Standard)
	for _, l := range levels {
		p := h.withLevel(class, l)
		if class == "" {
			p.Classes = nil
		}
		if h.obstacle(p, shown) == nil && h.displacement(h.withLevel(class, l)) == "" {
			o := h.outcome(p, shown)
			o.Level = l.String()
			all = append(all, o)
		}
	}
	return all
}

// shardsSurvive returns what the shards of a class survive. Unlike an outcome, it ignores voters, keys and shared
// disks.
func (h *hardware) shardsSurvive(p topology.Protection, class storage.StorageClass) placement.Survival {
	return h.judge(p, class).data(0, class).Tolerance()
}

// LevelChange is a request to 'cairn protect' that ParseLevelChange has checked.
type LevelChange struct {
	Level topology.Level       // LevelUnset: only show the levels
	Class storage.StorageClass // a key of topology.Protection.Classes, or "" for the store
}

// ParseLevelChange checks the words of a request. Errors: InvalidArgument.
func ParseLevelChange(q status.ProtectRequest) (c LevelChange, err error) {
	if q.Level != "" {
		if c.Level, err = topology.ParseLevel(q.Level); err != nil {
			return c, errs.New(errs.InvalidArgument, "protect", "", err.Error())
		}
	}
	if q.Class != "" {
		class := storage.StorageClass(strings.ToUpper(q.Class))
		if _, ok := placement.TargetOf(class); !ok {
			return c, errs.Newf(errs.InvalidArgument, "protect", "", "%.40q is not a storage class: use one of %s", q.Class, strings.Join(classesSharingGroups(levelKeys()...), ", "))
		}
		if c.Class = placement.SameTarget(class); c.Class != class && q.Level != "" {
			return c, errs.Newf(errs.InvalidArgument, "protect", "", "%s has no level of its own, but shares that of %s: to change both, use --class %[2]s", class, c.Class)
		}
	}
	return c, nil
}

// levelKeys returns the classes that have placement groups, and therefore a level, of their own.
func levelKeys() []storage.StorageClass {
	return slices.DeleteFunc(Classes(), func(c storage.StorageClass) bool { return placement.SameTarget(c) != c })
}

// classesSharingGroups returns the names of all classes that use the placement groups of some classes.
func classesSharingGroups(keys ...storage.StorageClass) (names []string) {
	for _, class := range append(Classes(), storage.IntelligentTiering, storage.ReducedRedundancy) {
		if slices.ContainsFunc(keys, func(key storage.StorageClass) bool { return usesGroupsOf(class, key) }) {
			names = append(names, string(class))
		}
	}
	return names
}

func levelsOf(p topology.Protection) status.Levels {
	out := status.Levels{Store: p.Store.String()}
	for _, class := range levelKeys() {
		if l, ok := p.Classes[class]; ok {
			out.Exceptions = append(out.Exceptions, status.ClassLevel{Classes: classesSharingGroups(class), Level: l.String()})
		}
	}
	return out
}

// Level returns what status says about the levels. s must have its drives and plans.
func Level(t *topology.Topology, s *status.Status, spaces placement.Spaces) *status.Level {
	if len(s.Plans) == 0 {
		return nil
	}
	out := &status.Level{Levels: levelsOf(t.Protection), Schemes: []string{s.Plans[0].Scheme}, Held: heldChange(t)}
	for _, p := range s.Plans {
		if placement.HasLevel(t, storage.StorageClass(p.Class)) {
			out.Unmet = cmp.Or(out.Unmet, p.Why)
		}
	}
	h, err := hardwareOf(t, s, spaces)
	if err != nil {
		return out
	}
	if placement.NeedsWeights(t.Protection, storage.Standard, h.homes, spaces) {
		for _, l := range placement.Capacity(t.Protection, storage.Standard, h.homes, h.sizes) {
			if !slices.Contains(out.Schemes, l.Scheme.String()) {
				out.Schemes = append(out.Schemes, l.Scheme.String())
			}
		}
	}
	if len(t.Zones()) == 1 && out.Held == "" { // several zones keep their schemes
		out.Hint = h.hint()
	}
	return out
}

// withComingGroups returns a copy of the evidence with the placement groups that the controller is about to create. So
// the reported protection falls as soon as a lower level is recorded, before any data is rewritten. The IDs of these
// groups are invented, so the copy is only for a judge.
func (e Evidence) withComingGroups() Evidence {
	t := new(*e.Topology)
	e.Topology, t.PGs = t, maps.Clone(t.PGs)
	type kind struct {
		class  storage.StorageClass
		scheme storage.Scheme
	}
	open, last, homes := map[kind]bool{}, storage.PGID(math.MaxUint32), placement.ShardDrives(t)
	for _, pg := range t.PGs {
		medium := t.Protection.MediumOf(placement.SameTarget(pg.Class))
		elsewhere := func(id storage.DriveID) bool { return medium != "" && t.Drives[id].Label.Medium() != medium }
		if !pg.Closed && !pg.Temporary && !slices.ContainsFunc(pg.Drives, elsewhere) {
			open[kind{placement.SameTarget(pg.Class), pg.Scheme}] = true
		}
	}
	for _, class := range levelKeys() {
		for _, small := range []bool{false, true} {
			if p, err := placement.PlanFor(t.Protection, class, homes, small); err == nil && (placement.HasLevel(t, class) || p.Medium != "") && !open[kind{class, p.Scheme}] {
				for _, pg := range placement.BuildPGs(p, homes, predictedGroups) {
					t.PGs[last] = pg
					last--
				}
			}
		}
	}
	return e
}

// usableBytes returns the space for STANDARD objects with some levels.
func (h *hardware) usableBytes(p topology.Protection) int64 {
	return placement.UsableBytes(placement.Capacity(p, storage.Standard, h.homes, h.available))
}

// hintGainMin is the factor by which the automatic level must increase the usable space to be worth a hint.
const hintGainMin = 1.2

// hint returns what the automatic level would improve in a store without a level, or in one whose level has not risen
// because its data would not fit easily. Otherwise, it returns "".
func (h *hardware) hint() string {
	now, auto := h.topology.Protection, h.withLevel("", topology.Level{Mode: topology.LevelAuto})
	switch mode := now.Of(storage.Standard).Mode; {
	case mode != topology.LevelUnset && mode != topology.LevelAuto:
	case len(h.status.Nodes) > 1 && h.shardsSurvive(auto, storage.Standard).Node && !h.shardsSurvive(now, storage.Standard).Node:
		return "The level auto would spread each object so that it survives the loss of a machine: see 'cairn protect auto --plan'."
	case float64(h.usableBytes(auto)) <= hintGainMin*float64(h.usableBytes(now)):
	case mode == topology.LevelAuto:
		return "The level was set for earlier drives. Choosing it again would give more usable space, but less protection: see 'cairn protect auto --plan'."
	default:
		return "The level auto would give more usable space: see 'cairn protect auto --plan'."
	}
	return ""
}

// PlanProtect returns the consequences of a change, and the levels that would have to be recorded.
func PlanProtect(
	t *topology.Topology, s *status.Status, load placement.Load, c LevelChange,
) (out status.ProtectPlan, next topology.Protection) {
	shown := cmp.Or(c.Class, storage.Standard)
	out = status.ProtectPlan{Levels: levelsOf(t.Protection), Classes: classesSharingGroups(shown), StoredBytes: load.ObjectBytes(t)}
	h, err := hardwareOf(t, s, load.Spaces)
	if err != nil {
		out.Refused = err.Error()
		return out, next
	}
	before := h.outcome(t.Protection, shown)
	out.Before = &before
	if c.Level.Mode == topology.LevelUnset {
		out.Alternatives = h.alternatives(c.Class)
		return out, next
	}
	next = h.withLevel(c.Class, c.Level)
	chosen := next // an exception for STANDARD must not hide that the store's level is impossible
	if c.Class == "" {
		chosen.Classes = nil
	}
	if err := h.obstacle(chosen, shown); err != nil {
		out.Refused = fmt.Sprintf("%v: 'cairn protect' lists the levels that these drives can give", err)
		return out, next
	}
	if why := h.displacement(next); why != "" {
		out.Refused = why
		return out, next
	}
	after := h.outcome(next, shown)
	out.After, out.RewriteBytes = &after, h.rewriteBytes(next, load)
	out.Lowered = h.loweredBy(next)
	out.Lowered = withHeldClasses(out.Lowered, t, next)
	if why := h.overflow(h, next, load); out.Refused == "" && why != "" {
		out.Refused = why + ": add drives or delete objects first"
	}
	return out, next
}

// withPlannedGroups returns the topology after the controller has added the groups for some levels.
func (h *hardware) withPlannedGroups(p topology.Protection) topology.Topology {
	t := h.topology
	t.Protection, t.PGs = p, maps.Clone(t.PGs)
	var last storage.PGID
	for id := range t.PGs {
		last = max(last, id)
	}
	for _, class := range levelKeys() {
		for _, pg := range h.groups(p, class) {
			last++
			pg.ID, pg.DirtySince, pg.Previous = last, make([]storage.Epoch, len(pg.Drives)), make([]storage.DriveID, len(pg.Drives))
			t.PGs[last] = pg
		}
	}
	return t
}

// rewriteBytes returns how much of the stored data is in groups that are outgrown with other levels.
func (h *hardware) rewriteBytes(p topology.Protection, load placement.Load) int64 {
	t := h.withPlannedGroups(p)
	old := plan.NeedReencoding(&t)
	maps.DeleteFunc(t.PGs, func(id storage.PGID, _ topology.PG) bool { _, found := slices.BinarySearch(old, id); return !found })
	return load.ObjectBytes(&t)
}
