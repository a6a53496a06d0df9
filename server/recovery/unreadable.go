package recovery

import (
	"cmp"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/plan/loss"
	"cairn/cluster/raft/multiraft"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/topology"
)

// usage returns the classes in the replicas with which the ranges continue. It is partial unless host has all of these.
func (r *assessment) usage(host *multiraft.Host) status.Usage {
	var u status.Usage
	counts := map[storage.StorageClass]int64{} // only sums over all ranges are meaningful
	own := host.Ends()
	for _, id := range r.groups() {
		if id == topology.SystemGroup {
			continue
		}
		count := func(state pebble.Reader) error {
			v, err := rangestate.NewView(state, id)
			if err != nil {
				return err
			}
			all, err := v.Counters()
			for _, c := range all {
				counts[c.Class] += c.Row.Objects + c.Row.Versions + c.Row.Uploads + c.Row.Hidden
			}
			u.Partial = u.Partial || rangestate.Bounds(v.Descriptor().Start, v.Descriptor().End) != r.t.Groups[id].Bounds
			return err
		}
		left, _, _, _ := r.examineGroup(id)
		i := slices.IndexFunc(left, func(s replicaState) bool { _, here := own[s.ID]; return here && !s.end.Before(left[0].end) })
		if i < 0 || host.PreviewState(left[i].ID, func([]byte) bool { return true }, count) != nil || u.Partial {
			return status.Usage{Partial: true}
		}
	}
	for class, n := range counts {
		u.Classes = append(u.Classes, status.ClassUsage{Class: string(class), Objects: n})
	}
	return u
}

// lastObjectChangeMS returns the time of the last command in the replicas with which the ranges continue.
func (r *assessment) lastObjectChangeMS() (last int64) {
	for _, id := range r.groups() {
		if left, _, _, _ := r.examineGroup(id); id != topology.SystemGroup && len(left) > 0 {
			last = max(last, cmp.Or(left[0].end.TimeMS, math.MaxInt64))
		}
	}
	return last
}

// unreadableData returns the data that has too few shards on the drives that work. It omits classes without objects.
func (r *assessment) unreadableData(host *multiraft.Host, works func(storage.DriveID) bool) []status.UnreadableData {
	t, u, changedMS := r.t, r.usage(host), r.lastObjectChangeMS()
	counts := map[[2]string]status.UnreadableData{}
	for _, pg := range t.PGs {
		if !overview.HasObjects(&u, pg.Class) {
			continue
		}
		shards := loss.Quorum{Need: int(pg.Scheme.K)}
		for i, id := range pg.Drives {
			// A node that stops has its drives recorded as down. They then lack only the objects of later commands.
			justStopped := pg.DirtySince[i] == pg.Epoch && pg.Epoch > 1 && pg.Previous[i].IsZero() && t.Drives[id].DownSinceMS > changedMS
			complete := (pg.DirtySince[i] == 0 || justStopped) && works(id)
			moving := pg.DirtySince[i] == 1 && works(id) && !pg.Previous[i].IsZero() && works(pg.Previous[i])
			if complete || moving {
				shards.Copies = append(shards.Copies, loss.Copy{})
			}
		}
		key := [2]string{string(pg.Class), pg.Scheme.String()}
		u := counts[key]
		u.Class, u.Scheme, u.Of = key[0], key[1], u.Of+1
		if loss.Data(shards).After(loss.Loss{}) == loss.LosesData {
			u.Groups++
		}
		counts[key] = u
	}
	var all []status.UnreadableData
	for _, u := range counts {
		if u.Groups > 0 {
			all = append(all, u)
		}
	}
	slices.SortFunc(all, func(a, b status.UnreadableData) int {
		return cmp.Or(cmp.Compare(a.Class, b.Class), cmp.Compare(a.Scheme, b.Scheme))
	})
	return all
}
