package core

import (
	"context"
	"slices"

	"cairn/cluster/controller"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/worker"
	"cairn/storage/drive"
)

// restsElsewhere is Controller.Resting for the client of other nodes, which is created before the controller.
func (c *Core) restsElsewhere(id storage.DriveID) bool { return c.Controller.Resting(id) }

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
