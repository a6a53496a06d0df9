package repair

import (
	"context"
	"time"

	"cairn/storage"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
)

// RestSchedule says when hard disks rest: controller.Controller.
type RestSchedule interface {
	// MayRest reports whether a drive of this node rests when it is unused.
	MayRest(storage.DriveID) bool
	// Resting reports whether a drive of any node rests.
	Resting(storage.DriveID) bool
	// GroupRests reports whether a drive of a placement group rests.
	GroupRests(storage.PGID) bool
	// AnyDriveRests reports whether any drive of the store rests.
	AnyDriveRests() bool
	// Day returns a number that changes when the daily window begins.
	Day() int64
}

// wakePoll is much shorter than the time for which a woken drive stays awake.
const wakePoll = 5 * time.Second

// ScrubPassDays is the period of the passes in days.
const ScrubPassDays = 14

func (d *driveScrub) mayRest() bool { return d.cfg.Rest.MayRest(d.drive) }

// awaitWindow waits until the drive is awake on another day than that of its last portion. Error: ctx's.
func (d *driveScrub) awaitWindow(ctx context.Context) error {
	for d.mayRest() && (d.cfg.Rest.Resting(d.drive) || d.portion > 0 && d.cfg.Rest.Day() == d.day) {
		if !retry.Sleep(ctx, pulse.After(wakePoll)) {
			return ctx.Err()
		}
	}
	d.portion, d.day = 0, d.cfg.Rest.Day()
	return nil
}

// addToPortion replaces the even pace on a drive that may rest, which does the work of a day in one piece. usual is the
// time that the latest work would have taken at the even pace. Error: ctx's.
func (d *driveScrub) addToPortion(ctx context.Context, usual time.Duration) error {
	if d.portion += usual; d.portion < d.cfg.PassEvery/ScrubPassDays {
		return ctx.Err()
	}
	return d.awaitWindow(ctx)
}

// yield leaves most of the drive's time to clients. A drive that may rest does that only if it has any. Error: ctx's.
func (d *driveScrub) yield(ctx context.Context, began time.Time) error {
	if s, ok := d.store.(interface{ HasClients() bool }); ok && d.mayRest() && !s.HasClients() {
		return ctx.Err()
	}
	return d.cursor.Rest(ctx, began)
}
