package model

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// progressTimeout is the simulated time in which a settled site must finish its work.
const progressTimeout = 5 * time.Minute

// shardedBytes is the size of an object that is stored as shards.
const shardedBytes = 140_000

// requireProgress ends a run. A store that does nothing breaks no invariant, so every settled site must also empty its
// queues, return the space of what it has not stored, and accept writes. The reference does not record these writes.
func (w *world) requireProgress() {
	for _, s := range w.stores() {
		for _, d := range s.drives() {
			d.full = false
			d.mem.SetCapacity(-1)
		}
	}
	for _, s := range w.stores() {
		s.checkMovesEnd()
		s.checkLastBurst()
		s.checkExpiry()
		s.checkQueues()
		s.checkEvents()
		s.checkOrphans()
		s.checkWalks()
	}
	for _, s := range w.stores() {
		s.checkWrites()
		s.checkDeadLetters()
	}
}

// require refutes a check unless some attempt succeeds in time.
func (s *site) require(check Check, attempt func() error) {
	var err error
	if !eventually(progressTimeout, func() bool { err = attempt(); return err == nil }) {
		s.world.refute(check, "%s has settled, but %v", s.name, err)
	}
	s.world.count(check)
}

// writableBuckets leaves out the buckets in which the site rejects all writes for a reason that the history explains.
func (s *site) writableBuckets() []string {
	r := s.world.ref
	return filter(s.world.buckets(), func(bucket string) bool {
		_, err := s.send(request{method: http.MethodPut, bucket: bucket, key: probeSuffix})
		return !r.abandoned[[2]string{s.name, bucket}] && !r.mayRejectAllWrites(bucket, codeOf(err))
	})
}

// checkWrites writes through each node. It also writes next to each key, and so in each range that has had data.
func (s *site) checkWrites() {
	r, buckets := s.world.ref, s.writableBuckets()
	noneWritable := func() bool { return s.world.excused(NoProgress, "no bucket is writable", len(buckets) == 0) }
	if noneWritable() {
		return
	}
	s.require(NoProgress, func() (err error) {
		nodes := filter(s.machines, func(m *machine) bool { return !m.lost && !m.leaving })
		for _, m := range nodes {
			err = errors.Join(err, m.probe(buckets[0], m.name, shardedBytes), m.probeUpload(buckets[0]))
		}
		done := map[[2]string]bool{}
		for _, v := range r.versions {
			if place := [2]string{v.bucket, v.key}; err == nil && !done[place] && slices.Contains(buckets, v.bucket) {
				done[place] = true
				err = nodes[len(done)%len(nodes)].probe(v.bucket, v.key, 100)
			}
		}
		if err != nil { // the operator gives up the drives of a degraded store only now
			st, _ := s.status() // without it, there is no advice
			s.followAdvice(st, repairTimeout)
			// A full store can record that it has become a secondary only once it has room.
			if buckets = s.writableBuckets(); noneWritable() {
				return nil
			}
		}
		return err
	})
}

const probeSuffix = "-probe"

// probe writes, reads and deletes an object next to a key, through one machine.
func (m *machine) probe(bucket, key string, size int) error {
	key += probeSuffix + m.site.name
	if _, err := m.site.send(request{method: http.MethodPut, via: m, bucket: bucket, key: key, body: content(size)}); err != nil {
		return fmt.Errorf("a PUT of %d bytes through %s fails with %w", size, m.name, err)
	}
	return m.readAndDelete(bucket, key, size)
}

func (m *machine) probeUpload(bucket string) error {
	u := &upload{bucket: bucket, key: m.name + probeSuffix, size: 5_000}
	err := m.site.sendParts(u, m)
	if err == nil {
		_, err = m.site.send(u.completion().through(m))
	}
	if err != nil {
		return fmt.Errorf("a multipart upload through %s fails with %w", m.name, err)
	}
	return m.readAndDelete(bucket, u.key, u.size)
}

func (m *machine) readAndDelete(bucket, key string, size int) error {
	resp, err := m.site.send(request{method: http.MethodGet, via: m, bucket: bucket, key: key})
	if err != nil {
		return fmt.Errorf("a GET of a new object through %s fails with %w", m.name, err)
	}
	if !bytes.Equal(resp.body, content(size)) {
		return fmt.Errorf("a GET through %s returns other bytes than were just written", m.name)
	}
	if _, err := m.site.send(request{method: http.MethodDelete, via: m, bucket: bucket, key: key}); err != nil {
		return fmt.Errorf("a DELETE through %s fails with %w", m.name, err)
	}
	return nil
}

// checkQueues requires empty queues of events and replication, unless status names a reason.
func (s *site) checkQueues() {
	s.require(StuckQueue, func() error {
		var events status.Events
		if err := s.runJSON(&events, "events status"); err != nil {
			return err
		}
		for _, t := range events.Targets {
			if t.Queued > 0 && t.Kind != "" {
				return fmt.Errorf("%d events wait for the target %s", t.Queued, t.Target)
			}
		}
		st, err := s.status()
		for _, r := range st.Replication {
			if !s.world.ref.clockFarAhead && strings.Contains(r.Error, "its versions are dated in the future") {
				return fmt.Errorf("its replication waits for a clock that was corrected: %+v", r)
			}
			if (r.Pending > 0 || r.Walking) && r.Error == "" && r.Failed == 0 && !r.Paused && !r.Importing {
				return fmt.Errorf("its replication neither ends nor fails: %+v", r)
			}
		}
		return err
	})
}

// checkExpiry requires that lifecycle rules expire or move the versions that are due now.
func (s *site) checkExpiry() {
	w := s.world
	for _, bucket := range filter(w.buckets(), func(b string) bool { return w.ref.hasRule(b, anyRule) }) {
		// The reference knows only which rules may be in force.
		var days struct {
			Current    time.Duration `xml:"Rule>Expiration>Days"`
			Noncurrent time.Duration `xml:"Rule>NoncurrentVersionExpiration>NoncurrentDays"`
			Transition time.Duration `xml:"Rule>Transition>Days"`
		}
		if s.sendXML(request{method: http.MethodGet, bucket: bucket, query: query("lifecycle", "")}, &days) != nil ||
			w.excused(NotExpired, "a clock was wrong", w.ref.clocksWrong) ||
			w.excused(NotExpired, "rules may wait for another site", len(w.ref.flows) > 0) {
			continue
		}
		now := time.Now()
		due := func(since entry, days time.Duration) bool {
			return days > 0 && since.LastModified.Add(days*lifecycleDay).Before(now)
		}
		s.require(NotExpired, func() error {
			byKey, err := s.listVersions(bucket)
			for _, entries := range byKey {
				for i, e := range entries {
					movable := e.StorageClass == "STANDARD" && e.Size >= shardedBytes && !s.mayStayDegraded()
					if i == 0 && !e.marker() && (due(e, days.Current) || movable && due(e, days.Transition)) ||
						i > 0 && bucket != lockedBucket && due(entries[i-1], days.Noncurrent) {
						return fmt.Errorf("%s still has %+v, which is due", bucket, e)
					}
				}
			}
			return err
		})
	}
}
