package core

import (
	"cmp"
	"context"
	"slices"

	"cairn/cluster/controller"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/worker"
	"cairn/storage/drive"
	"cairn/storage/placement"
)

// groupRests reports whether a drive of a placement group rests.
func (c *Core) groupRests(id storage.PGID) bool {
	return slices.ContainsFunc(c.Controller.Topology().PGs[id].Drives, c.Controller.Resting)
}

// removalWaits reports whether the removal of shards from a placement group should wait until its drives wake. It does
// not if their space is needed.
func (c *Core) removalWaits(id storage.PGID) bool {
	pg, spaces := c.Controller.Topology().PGs[id], c.Controller.Spaces()
	return !pg.Closed && spaces != nil && c.groupRests(id) &&
		!slices.ContainsFunc(pg.Drives, func(d storage.DriveID) bool { return (*spaces)[d].NearlyFull() })
}

// restsElsewhere is Controller.Resting for the client of other nodes, which is created before the controller.
func (c *Core) restsElsewhere(id storage.DriveID) bool { return c.Controller.Resting(id) }

// anyDriveRests reports whether a drive of any node rests.
func (c *Core) anyDriveRests() bool {
	for id := range c.Controller.Topology().Drives {
		if c.Controller.Resting(id) {
			return true
		}
	}
	return false
}

// anyAwakeDriveIsFull reports whether a drive of any node is nearly full, and does not rest.
func (c *Core) anyAwakeDriveIsFull() bool {
	for id, space := range *cmp.Or(c.Controller.Spaces(), &placement.Spaces{}) {
		if space.NearlyFull() && !c.Controller.Resting(id) {
			return true
		}
	}
	return false
}

// moveWaits reports whether a move to a class should wait until its drives wake. It does not if uploads may need the
// space that it frees.
func (c *Core) moveWaits(class storage.StorageClass) bool {
	if !c.anyDriveRests() || c.anyAwakeDriveIsFull() {
		return false
	}
	for _, pg := range c.Controller.Topology().PGs {
		if placement.SameTarget(pg.Class) == placement.SameTarget(class) && c.groupRests(pg.ID) {
			return true
		}
	}
	return false
}

// restsAt reports whether a directory is that of a resting drive.
func (c *Core) restsAt(dir string) bool {
	return slices.ContainsFunc(c.Controller.Drives(), func(d *drive.Drive) bool { return d.Resting() && c.env.FS.PathJoin(d.Dir()) == dir })
}

// restsOn reports whether a drive on a file system rests. See overview.Figures.FileSystem.
func (c *Core) restsOn(fileSystem string) bool {
	return slices.ContainsFunc(c.Controller.Drives(), func(d *drive.Drive) bool {
		return d.Resting() && c.figures.FileSystem(c.env.FS, new(c.Controller.Topology().Drives[d.ID()]), d.Dir()) == fileSystem
	})
}

// whileMetadataAwake is a worker that skips its steps while drives with metadata rest. That can last for a day, so it
// is not for workers that repair damage or report what a request has done.
type whileMetadataAwake struct {
	worker.Worker
	controller *controller.Controller
}

func (w whileMetadataAwake) Step(ctx context.Context) (int64, bool, error) {
	if w.controller.MetadataRests() {
		return 0, false, nil
	}
	return w.Worker.Step(ctx)
}

func restStatus(r *controller.RestStatus) *status.DriveRest {
	if r == nil {
		return nil
	}
	out := &status.DriveRest{Resting: r.Resting, Checked: r.Checked.UTC(), Obstacle: r.Obstacle, Wakes: map[string]int64{}}
	for cause, n := range r.Wakes {
		out.Wakes[string(cause)] = n
	}
	return out
}
