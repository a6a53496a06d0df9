package offsite

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
)

// A backup round copies the data of other repositories. It only names that if the operator has left it out, or if the provider does not
// supply it. The rounds of formats 7 and 8 name all of it.

// packUses is the result of Manifest.Packs.
type packUses = map[repository.ID]repository.UseTable

// sparingSource is the source of a backup round. It repeats no read that has to fail, because a provider bills those too.
type sparingSource struct {
	from repository.Source

	mu       sync.Mutex
	down     map[uint64]error // by repository
	badPacks map[repository.FileID]error
}

func newSparingSource(from repository.Source) *sparingSource {
	return &sparingSource{from: from, down: map[uint64]error{}, badPacks: map[repository.FileID]error{}}
}

// Read implements repository.Source.
func (s *sparingSource) Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	const badPacksMax = 100_000
	id, packs := refs[0].Repository, repository.PacksOf(refs)
	if len(packs) == 0 {
		return s.from.Read(ctx, dst, owner, refs, off, n)
	}
	s.mu.Lock()
	err := cmp.Or(s.down[id], s.badPacks[packs[0]])
	s.mu.Unlock()
	if err != nil {
		return err
	}
	err = s.from.Read(ctx, dst, owner, refs, off, n)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case errors.Is(err, repository.ErrDamaged): // other extents of the pack may be intact
	case repository.IsFileFault(err):
		if len(packs) == 1 && len(s.badPacks) < badPacksMax { // larger data shares no pack
			s.badPacks[packs[0]] = err
		}
	case repository.IsProviderFault(err):
		s.down[id] = err
	}
	return err
}

// listAilingOthers returns snapshot.Job.Ailing.
func (r *round) listAilingOthers(ctx context.Context) map[repository.ID]repository.Files {
	ailing := map[repository.ID]repository.Files{}
	for _, a := range r.all {
		st, err := r.State(ctx, a.ID)
		if err != nil || st.LostPacks == 0 || a.ID == r.of.ID || r.kind != repository.Backup {
			continue
		}
		if files, err := r.intactFiles(ctx, a.ID); err == nil {
			ailing[a.ID] = files
		}
	}
	return ailing
}

// checkOthers sets Manifest.Others, and counts the packs that those repositories have lost. One may have been attached or moved
// since the round began.
func (r *round) checkOthers(ctx context.Context, m *repository.Manifest, packs packUses) error {
	now, err := r.Attachments(ctx)
	if err != nil {
		return err
	}
	for _, a := range slices.Concat(r.all, now) {
		if a.ID != r.of.ID && packs[a.ID].Len() > 0 && !slices.Contains(m.Others, a.Location) {
			m.Others = append(m.Others, a.Location)
		}
	}
	for id, uses := range packs {
		if id != r.of.ID {
			m.Totals.LostPacks += r.countLostIn(ctx, id, uses)
		}
	}
	return r.update(ctx, r.of.ID, func(st *State) { st.addNeeds(m.Others) })
}

// countLostIn returns how many of these packs another repository has lost. If that is news, or an operator
// may have put files back, its own round follows, and then a healing.
func (r *round) countLostIn(ctx context.Context, id repository.ID, packs repository.UseTable) int64 {
	st, err := r.State(ctx, id)
	if err != nil {
		return 0 // the round cannot be named either
	}
	files, err := r.intactFiles(ctx, id)
	if err != nil {
		return st.LostPacks // a provider that is down must not prevent the backup
	}
	lost := files.CountMissing(packs)
	if lost > st.LostPacks || (lost > 0 && r.isRequested()) {
		_, _ = r.RequestRound(ctx, id) // otherwise, the daily round follows
	}
	return lost
}

// releasePins lets the pins of earlier releases expire, after a backup round that needs none. Only a later pin succeeds a pin.
func (r *round) releasePins(ctx context.Context) {
	for _, a := range r.all {
		st, err := r.State(ctx, a.ID)
		if err != nil || !st.Pinned {
			continue
		}
		if a.getsRounds() {
			err = r.protect(ctx, a.ID, nil, repository.Pin, 0)
		}
		if err == nil {
			_ = r.update(ctx, a.ID, func(st *State) { st.Pinned = false }) // otherwise, the next round repeats it
		}
	}
}

// addNeeds adds Manifest.Others of a backup round to State.Needs.
func (st *State) addNeeds(others []repository.Location) {
	for _, at := range others {
		if !slices.Contains(st.Needs, at) {
			st.Needs = append(st.Needs, at)
		}
	}
}

// presentName returns the location of the repository that a round has named, if a restore has only given its site another name.
// Otherwise, it returns at.
func presentName(at repository.Location, all []*Attachment) repository.Location {
	var matches []repository.Location
	for _, a := range all {
		if a.Location.Bucket == at.Bucket && a.Location.Prefix == at.Prefix {
			matches = append(matches, a.Location)
		}
	}
	if len(matches) != 1 {
		return at
	}
	return matches[0]
}

// leftPlaces returns the places at which none of the repositories is now, because it has moved to a copy.
func leftPlaces(places []repository.Location, all []*Attachment) (left []string) {
	for _, at := range places {
		at = presentName(at, all)
		if !slices.ContainsFunc(all, func(a *Attachment) bool { return a.Location == at }) {
			left = append(left, at.String())
		}
	}
	return left
}
