package model

import (
	"net/http"
	"os"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit/standby"
)

const (
	// restDay is the time between the windows of resting drives during stopDisks. A lifecycleDay is too short for a rest.
	restDay      = time.Hour
	standbyTimer = 30 * time.Second
)

// stopDisks gives the hard disks of a single node a standby timer. Whenever status says that all of them rest and they
// have stopped, one upload or one audit must succeed, and no drive may fail for it.
func stopDisks(c *call) error {
	s := c.site
	if s.layout.cluster || !s.mayReshape() {
		return errSkip
	}
	s.rests = true
	if err := relabel(s, 0); err != nil {
		s.rests = false
		return err
	}
	defer func() {
		for _, m := range s.machines {
			for _, d := range m.drives {
				d.motor.Store(nil)
			}
			m.stop()
		}
		s.rests = false
		s.startAndWait()
	}()
	s.awaitRepair()
	spinUp := oneOf(c, 8*time.Second, 3*time.Second)
	upload := func() error { return c.putObject(&version{size: c.ref.uniqueSize(300_000)}, nil) }
	for _, request := range []func() error{upload, s.audit} {
		if s.world.excused(FailedSpinUp, "the drives do not rest", !s.awaitStandby(spinUp)) {
			return nil
		}
		s.world.count(FailedSpinUp)
		err := request()
		if st, unknown := s.status(); unknown == nil && slices.ContainsFunc(st.Drives, func(d status.Drive) bool { return d.State == "down" || d.Slow }) {
			s.world.refute(FailedSpinUp, "%s has taken a spin-up of %s for a fault: %+v", s.name, spinUp, st.Drives)
		}
		if statusOf(err) == http.StatusServiceUnavailable && len(c.ref.flows) == 0 || os.IsTimeout(err) {
			s.world.refute(FailedSpinUp, "%s has failed a request during a spin-up of %s: %v", s.name, spinUp, err)
		}
		if err != nil {
			return err
		}
	}
	if s.awaitStandby(spinUp) {
		s.unmountRestingDrive()
		s.awaitRepair()
	}
	return nil
}

// unmountRestingDrive hides a drive from its process until status reports that. Open files keep working, as after
// "umount -l".
func (s *site) unmountRestingDrive() {
	d := s.drives()[0]
	d.machine.process.mounts.unmount(d.mountPoint)
	defer d.plug()
	s.world.count(UnseenUnmount)
	if !eventually(5*time.Second, func() bool {
		st, err := s.status()
		return err != nil || slices.ContainsFunc(st.Drives, func(d status.Drive) bool { return d.Fails() })
	}) {
		s.world.refute(UnseenUnmount, "%s counts %s as working five seconds after it was unmounted", s.name, d)
	}
}

// awaitStandby reports whether all drives come to rest, and their disks stop.
func (s *site) awaitStandby(spinUp time.Duration) bool {
	resting := func() bool {
		st, err := s.status()
		return err == nil && !slices.ContainsFunc(st.Drives, func(d status.Drive) bool {
			return d.State != topology.DriveRemoved.String() && (d.Rest == nil || !d.Rest.Resting)
		})
	}
	if !eventually(3*time.Minute, resting) {
		return false
	}
	for _, d := range s.drives() {
		d.motor.Store(standby.New(standbyTimer, spinUp))
	}
	return eventually(3*time.Minute, func() bool {
		return !slices.ContainsFunc(s.drives(), func(d *disk) bool { return !d.motor.Load().Stopped() })
	})
}
