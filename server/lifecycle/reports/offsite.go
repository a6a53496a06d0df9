package reports

import (
	"context"
	"slices"
	"strings"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage"
)

// repositoryUsage returns what the providers bill for the repositories in use.
func (rep *Reporter) repositoryUsage(ctx context.Context) (out []status.RepositoryUsage, err error) {
	all, err := rep.Offsite.Attachments(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range all {
		st, err := rep.Offsite.State(ctx, a.ID)
		if err != nil {
			return nil, err
		}
		if !offsite.InUse(all, a, st) {
			continue
		}
		r := st.Requests
		out = append(out, status.RepositoryUsage{
			Location: a.Location.String(), StoredBytes: st.StoredBytes, Reads: r.Reads, Writes: r.Writes, Retrievals: r.Retrievals,
			SentBytes: r.SentBytes, ReceivedBytes: r.ReceivedBytes,
		})
	}
	slices.SortFunc(out, func(a, b status.RepositoryUsage) int { return strings.Compare(a.Location, b.Location) })
	return out, nil
}

// remoteClasses returns lifecycle.Simulation.Repositories.
func (rep *Reporter) remoteClasses(ctx context.Context) (map[storage.StorageClass]uint64, error) {
	all, err := rep.Offsite.Attachments(ctx)
	classes := map[storage.StorageClass]uint64{}
	for _, a := range all {
		for _, class := range a.Classes {
			classes[class] = uint64(a.ID)
		}
	}
	return classes, err
}

// simulatedTransfer returns the least that moves cost: each pack is written once and read back once, and data that
// leaves a repository is read there. It returns nil if no data moves to or from a repository.
func simulatedTransfer(sent, fetched int64) *status.SimulatedTransfer {
	if sent+fetched == 0 {
		return nil
	}
	packs := func(bytes int64) int64 { return (bytes + repository.PackBytes - 1) / repository.PackBytes }
	return &status.SimulatedTransfer{SentBytes: sent, ReceivedBytes: sent + fetched, Writes: packs(sent), Reads: packs(sent) + packs(fetched)}
}
