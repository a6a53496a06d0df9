package recovery

import (
	"context"
	"slices"

	"cairn/proto/metapb"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// ReleaseUnnamed ends the retention of chunks that no row names and that are from before the metadata was restored. It
// returns false if there was no such retention. Errors: Conflict during the first search; InvalidState while a drive is
// down or an object lacks data, because the retained chunks may be its only copy.
func (r *Relinker) ReleaseUnnamed(ctx context.Context) (bool, error) {
	return r.releaseUnnamed(ctx, func() error {
		lost, err := r.LostOffsite(ctx)
		if err != nil {
			return errs.Newf(errs.InvalidState, "release", "",
				"nothing was released, because the data in a bucket elsewhere cannot be checked: %s. Try again when the bucket can be read",
				errs.Message(err))
		}
		if lost > 0 { // the data may have come home after the metadata was saved
			return errs.Newf(errs.InvalidState, "release", "",
				"nothing was released, because the drives may have the only copy of some data: a bucket elsewhere lacks %s. "+
					"'cairn verify' lists the objects. Copy their data with 'cairn salvage get --output FOLDER DRIVE...', "+
					"and then upload them again or delete them",
				status.Plural(int(lost), "file"))
		}
		found, err := r.findMissingData(ctx)
		if err != nil || found.Lacking == 0 {
			return err
		}
		first := found.Problems[0]
		return errs.Newf(errs.InvalidState, "release", "",
			"nothing was released, because %d versions or uploads lack data, for example %s/%q. "+
				"Connect all drives and run 'cairn salvage relink', which searches again and lists them. "+
				"If their data is permanently lost, delete them, or run 'cairn salvage release --force'", found.Lacking, first.Bucket, first.Key)
	})
}

// ForceReleaseUnnamed is like ReleaseUnnamed, but gives up the objects whose data a last search does not find.
func (r *Relinker) ForceReleaseUnnamed(ctx context.Context) (bool, error) {
	return r.releaseUnnamed(ctx, func() error {
		_, err := r.search(ctx)
		return err
	})
}

func (r *Relinker) releaseUnnamed(ctx context.Context, check func() error) (bool, error) {
	if err := r.Controller.Renew(ctx); err != nil {
		return false, err
	}
	t := r.Controller.Topology()
	if t.KeepMS == 0 {
		return false, nil
	}
	if err := checkReleasable(t); err != nil {
		return false, err
	}
	if err := check(); err != nil {
		return false, err
	}
	if err := r.Controller.Renew(ctx); err != nil {
		return false, err
	}
	now := r.Controller.Topology()
	if now.KeepMS != 0 && now.KeepMS != t.KeepMS {
		return false, errs.New(errs.InvalidState, "release", "", "nothing was released, because metadata was recovered during the check: run the command again")
	}
	if err := checkReleasable(now); err != nil {
		return false, err
	}
	_, err := r.Meta.Sys(ctx, &metapb.SysCommand{Version: uint32(t.Format), Op: &metapb.SysCommand_ReleaseUnnamed{ReleaseUnnamed: &metapb.ReleaseUnnamedOp{}}})
	return err == nil, err
}

// checkReleasable returns the reason why the topology does not allow a release, if there is one.
func checkReleasable(t *topology.Topology) error {
	drives := t.SortedDrives()
	switch i := slices.IndexFunc(drives, func(d topology.Drive) bool { return d.State != topology.DriveActive }); {
	case i >= 0:
		return errs.Newf(errs.InvalidState, "release", "", "nothing was released, because the drive %s is down and cannot be searched: bring it back, or replace or retire it", drives[i].Path)
	case t.Relink != 0:
		return errs.New(errs.Conflict, "release", "", "cairn is still searching the drives for the data of restored objects: 'cairn status' shows when it is done")
	}
	return nil
}

// Relink searches the drives for the data of restored objects now, and returns the objects that still lack data.
func (r *Relinker) Relink(ctx context.Context) (status.RelinkResult, error) {
	if err := r.Controller.Renew(ctx); err != nil {
		return status.RelinkResult{}, err
	}
	if r.Controller.Topology().KeepMS == 0 { // scrub could be removing the very chunk that the search links
		return status.RelinkResult{}, errs.New(errs.InvalidState, "relink", "", "there is nothing to search: the metadata was not restored or recovered, or its old data was released")
	}
	stats, err := r.search(ctx)
	if err != nil {
		return status.RelinkResult{}, err
	}
	found, err := r.findMissingData(ctx)
	found.Linked, found.Moved = stats.Linked, stats.Moved
	return found, err
}

func (r *Relinker) search(ctx context.Context) (repair.RelinkStats, error) {
	return r.worker.Search(ctx)
}

// findMissingData returns the versions and uploads whose data cannot be read now or cannot be repaired.
func (r *Relinker) findMissingData(ctx context.Context) (found status.RelinkResult, err error) {
	corrupt := map[storage.Owner]bool{} // their headers may be intact
	for _, l := range r.NodeReports(ctx, r.Controller.Topology()) {
		if l != nil && l.Damage != nil {
			for _, lost := range l.Damage.Lost {
				corrupt[storage.Owner{Bucket: storage.BucketID(lost.Bucket), Key: storage.Key(lost.Key)}] = true
			}
		}
	}
	deep := func(o storage.Owner) bool { return corrupt[storage.Owner{Bucket: o.Bucket, Key: o.Key}] }
	names := r.Meta.BucketNames(ctx)
	var last status.Problem
	err = repair.FindIncomplete(ctx, r.Rows.NamedChunks(), r.Cluster, r.Rows, deep, func(chunk *repair.NamedChunk, why string) {
		p := status.Problem{Kind: verify.KindLost, Bucket: names(chunk.Owner.Bucket), Key: string(chunk.Owner.Key), Version: chunk.Version}
		if chunk.Upload != "" {
			p.Detail = "upload " + chunk.Upload + ": "
		}
		if p == last {
			return
		}
		last, p.Detail = p, p.Detail+why
		if found.Lacking++; len(found.Problems) < status.ProblemsMax {
			found.Problems = append(found.Problems, p)
		}
	})
	return found, err
}
