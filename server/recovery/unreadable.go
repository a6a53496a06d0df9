package recovery

import (
	"cmp"
	"slices"

	"cairn/cluster"
	"cairn/cluster/loss"
	"cairn/server/status"
	"cairn/storage"
)

// unreadableData returns the data that has too few shards on the drives that work.
func unreadableData(t *cluster.Topology, works func(storage.DriveID) bool) []status.UnreadableData {
	counts := map[[2]string]status.UnreadableData{}
	for _, pg := range t.PGs {
		shards := loss.Quorum{Need: int(pg.Scheme.K)}
		for i, id := range pg.Drives {
			complete := pg.DirtySince[i] == 0 && works(id)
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
