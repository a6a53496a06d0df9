package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"cairn/cluster/controller/generation"
	"cairn/cluster/raft/multiraft"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// supersededError says why a drive of another generation stays closed.
type supersededError struct{ text string }

func (e *supersededError) Error() string { return e.text }

var errGenerationChanged = &supersededError{"a recovery has just begun, and cairn opens the drive again"}

func isSuperseded(err error) bool {
	_, is := errors.AsType[*supersededError](err)
	return is
}

// closedHolding is what a drive of another generation has. It is never changed, only replaced.
type closedHolding struct {
	ident drive.Identity
	generation.Holding
}

// permit lets the drive in a slot rejoin a generation.
type permit struct {
	ident   drive.Identity
	into    generation.ID
	verdict generation.Verdict
}

// enterDrive prepares a locked drive for the generation of this node. It returns multiraft.Drive.KeepOnly. If that is not
// empty, the caller must write the record once the drive has its bans. Errors: supersededError, DriveFailed.
func (ld *localDrives) enterDrive(
	fsys vfsx.FS, s *slot, ident drive.Identity, node *generation.Record,
) (keep []topology.GroupID, err error) {
	g := ld.generations
	own, err := readGeneration(&ld.cfg, fsys, s.Path, ident, g.earlier.Load())
	if err != nil {
		return nil, err
	}
	entered := s.entered.Swap(nil)
	switch {
	case ident.Starts == 0, entered != nil && *entered == node.ID && own.Promised == node.ID && own.stamped && node.ID != generation.ID{}:
	case own.ID == node.ID:
		g.hear(own.Heard)
	default:
		if keep, err = ld.rejoinDrive(fsys, s, ident, own.Record, node); err != nil || len(keep) > 0 {
			return keep, err
		}
		return nil, writeGeneration(fsys, s.Path, *node)
	}
	if own.ID == node.ID && own.Heard == node.Heard && own.Promised == node.Promised && (own.stamped || !g.needsRecord(ident)) {
		return nil, nil
	}
	return nil, writeGeneration(fsys, s.Path, node.Hear(own.Heard))
}

// needsRecord reports whether a drive must store even the first generation, because it would count as given up.
func (g *generations) needsRecord(ident drive.Identity) bool {
	e := g.earlier.Load()
	return g.stamped.Load() || g.Generation().ID != generation.ID{} || (ident.Starts == 0 && (e.Last != nil || e.Restored != 0))
}

// rejoinDrive is enterDrive for a drive of another generation.
func (ld *localDrives) rejoinDrive(
	fsys vfsx.FS, s *slot, ident drive.Identity, own generation.Record, node *generation.Record,
) ([]topology.GroupID, error) {
	held := s.superseded.Load()
	if held == nil || held.ident != ident || held.Generation != own.ID {
		replicas, err := ld.cfg.Groups.Inspect(multiraft.Drive{ID: ident.DriveID, FS: fsys, Dir: s.Path, Pair: ld.cfg.isPair()}, stateReader{})
		if err != nil {
			return nil, err
		}
		held = &closedHolding{ident, generation.Holding{Generation: own.ID, Replicas: replicas}}
		s.superseded.Store(held)
	}
	if own.Heard.After(node.Heard) {
		ld.generations.hear(own.Heard)
		_ = ld.saveGeneration(context.Background()) // a drive that cannot store it fails
	}
	verdict := generation.Judge(held.Holding, node.Generation)
	p, proof := s.permit.Load(), ld.prover.freshProof()
	switch {
	case own.ID.After(node.ID):
		return nil, &supersededError{"it has the metadata of a later recovery or restore. Restart the server to continue with it"}
	case ld.generations.GenerationState() != generation.Current:
		return nil, &supersededError{"its metadata is from before a recovery or restore. Run 'cairn recover'"}
	case p != nil && p.ident == ident && p.into == node.ID:
		verdict = p.verdict
	case !verdict.Covered:
		return nil, &supersededError{fmt.Sprintf("it has changes that a recovery or restore lacks. To give them up, run 'cairn rejoin %s'. "+
			"'cairn recover' shows both sides", topology.ShellArgument(ld.driveName(s)))}
	case len(held.Replicas) > 0 && (proof == nil || verdict.Strands(held.Holding, proof.unserved)):
		poke(ld.prover.wanted)
		return nil, &supersededError{"the store was recovered without it. It rejoins once all metadata is available. " +
			"Otherwise, run 'cairn recover'"}
	}
	if len(verdict.Keep) == 0 {
		reason := aside.Outdated
		if verdict.Replaced {
			reason = aside.Restore
		} else if verdict.Covered {
			reason = aside.Spare
		}
		if _, err := aside.Move(fsys, s.Path, aside.Name(reason, ld.cfg.Now()), metadataDirs()...); err != nil {
			return nil, err
		}
		s.emptied.Store(true)
	}
	rejected := func(a generation.Ancestor) bool {
		return a.ID == own.ID && slices.Contains(a.Images, ident.DriveID.String())
	}
	if slices.ContainsFunc(node.Ancestors, rejected) {
		s.rejoined.Store(imageUnrecorded)
	} else if !verdict.Covered || (len(verdict.Keep) == 0 && len(node.Ancestors) > 0) {
		s.rejoined.Store(rejoinUnrecorded)
	}
	ld.log.Warn("drive rejoins after a recovery or restore, setting its metadata aside", "path", s.Path, "nothing_lost", verdict.Covered)
	s.superseded.Store(nil)
	return verdict.Keep, nil
}

// adoptLaterDrive lets a node without open drives continue with one that was mounted late.
func (ld *localDrives) adoptLaterDrive(fsys vfsx.FS, s *slot, ident drive.Identity) {
	g := ld.generations
	own, err := readGeneration(&ld.cfg, fsys, s.Path, ident, g.earlier.Load())
	ld.mu.Lock()
	adopts := err == nil && own.ID.After(g.Generation().ID) && len(ld.openSlots()) == 0 && ld.view.Topology().Version == 0
	if adopts {
		g.record.Store(new(own.Hear(g.Generation().Heard)))
		g.stamped.Store(own.stamped)
	}
	ld.mu.Unlock()
	if adopts {
		g.onChange()
	}
}

// driveName returns the name of the drive in a slot for commands.
func (ld *localDrives) driveName(s *slot) string {
	if ld.cfg.Cluster == nil {
		return s.Path
	}
	return string(ld.cfg.Node) + ":" + s.Path
}

// closedHoldings returns the drives that stay closed because of their generation.
func (ld *localDrives) closedHoldings() map[*slot]*closedHolding {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	all := map[*slot]*closedHolding{}
	for _, s := range ld.slots {
		if held := s.superseded.Load(); held != nil && s.drv == nil && !s.released {
			all[s] = held
		}
	}
	return all
}

// permitRejoin lets a closed drive give up its writes. Errors: Conflict, and those of prover.admit.
func (ld *localDrives) permitRejoin(ctx context.Context, s *slot, held *closedHolding) error {
	node := ld.generations.Generation()
	if ld.generations.GenerationState() != generation.Current || held.Generation.After(node.ID) {
		return errs.Newf(errs.Conflict, "rejoin", "", "%s has a later generation than its node. Restart the server", ld.driveName(s))
	}
	verdict := generation.Judge(held.Holding, node.Generation)
	terms, err := ld.prover.admit(ctx, admission{Lossy: lossyDrives(verdict, held.ident)})
	if err != nil {
		return err
	}
	if verdict.Strands(held.Holding, terms.Unserved) {
		return errStrands
	}
	s.permit.Store(&permit{held.ident, node.ID, verdict})
	poke(s.poke)
	return nil
}

func lossyDrives(v generation.Verdict, idents ...drive.Identity) (ids []string) {
	for _, ident := range idents {
		if !v.Covered {
			ids = append(ids, ident.DriveID.String())
		}
	}
	return ids
}

var errStrands = errs.New(errs.Conflict, "rejoin", "", "it may have the last copy of metadata that the store lacks, so it keeps that. "+
	"Run 'cairn recover'")

// rejoinNode closes all drives, and lets them open in another generation. from is the record on which the verdict rests,
// and judged are the drives. After a crash, each drive that has not rejoined is judged alone. Errors: Unavailable, ctx's.
func (ld *localDrives) rejoinNode(ctx context.Context, from *generation.Record, judged map[*slot][]generation.Replica,
	into generation.Generation, verdict generation.Verdict,
) error {
	g := ld.generations
	if err := g.changing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer g.changing.Release(1)
	ld.mu.Lock()
	open := ld.openSlots()
	same := g.record.Load() == from
	for s := range open {
		_, known := judged[s]
		same = same && known
		s.permit.Store(&permit{s.ident, into.ID, verdict})
	}
	g.rejoining.Store(same)
	ld.mu.Unlock()
	defer g.rejoining.Store(false)
	if !same {
		for s := range open {
			s.permit.Store(nil)
		}
		return errs.New(errs.Unavailable, "rejoin", "", "a drive or another recovery has just appeared. Repeat the command")
	}
	for s, d := range open {
		ld.closeSlot(s, d, nil, "it is rejoining the store")
	}
	for s := range open {
		ld.mu.Lock()
		closed := s.closing
		ld.mu.Unlock()
		select {
		case <-closed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	ld.cfg.Groups.ForgetBans()
	ld.mu.Lock()
	g.record.Store(new(generation.Entered(into).Hear(g.Generation().Heard)))
	ld.mu.Unlock()
	g.stamped.Store(true)
	g.rejoining.Store(false)
	g.onChange()
	for _, s := range ld.slots {
		poke(s.poke)
	}
	_ = ld.writeRegistry() // it logs an error, and is repeated
	return nil
}
