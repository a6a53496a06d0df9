package model

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// auditExactly lets a site settle. Then nothing may be missing, not even a shard, a count or an event.
func auditExactly(c *call) error {
	s := c.site
	time.Sleep(takeoverTime) // status cannot know of a fault at once
	if c.world.settle(); c.excused(FalseHealthy, "the site is not calm", !s.calm()) {
		return nil
	}
	s.requireCleanVerification() // before any read, which would start repairs
	x, err := c.newExactClient()
	if err != nil {
		return err
	}
	s.require(WrongEvent, x.compareEvents)
	s.require(FalseUsage, x.compareUsage)
	return nil
}

func (s *site) requireCleanVerification() {
	var report status.Report
	err := s.runJSON(&report, "verify")
	if s.world.count(FalseHealthy); err != nil || !report.Passed() {
		s.world.refute(FalseHealthy, "%s is healthy and has settled, but verify returns %v, finds %v and does not check %v",
			s.name, err, report.Problems, report.NotChecked)
	}
}

// receivedEvents returns the events of each key in the order of their arrival, without repetitions.
func (x *exactClient) receivedEvents() map[string][]objectEvent {
	byKey := map[string][]objectEvent{}
	for _, e := range x.site.sink.received(x.name) {
		if !slices.Contains(byKey[e.key], e) {
			byKey[e.key] = append(byKey[e.key], e)
		}
	}
	return byKey
}

func (x *exactClient) compareEvents() error {
	received := x.receivedEvents()
	for _, key := range slices.Concat(sortedKeys(received), sortedKeys(x.events)) {
		got, want := received[key], x.events[key]
		for i := range min(len(got), len(want)) {
			if !want[i].matches(got[i]) || strings.HasPrefix(got[i].name, objectCreated) && got[i].ETag != want[i].ETag {
				return fmt.Errorf("event %d of %q is %+v, want %+v", i, key, got[i], want[i])
			}
			if i > 0 && got[i].Sequencer <= got[i-1].Sequencer && got[i].Sequencer != "" {
				return fmt.Errorf("the event %+v has arrived after %+v", got[i], got[i-1])
			}
		}
		if len(got) != len(want) {
			return fmt.Errorf("%q has %d events, want %d", key, len(got), len(want))
		}
	}
	return nil
}

func (x *exactClient) compareUsage() error {
	got, want := map[string]int64{}, map[string]int64{}
	for _, versions := range x.keys {
		for i, v := range versions {
			kind := "versions"
			if v.marker {
				kind = "markers"
			} else if i == 0 {
				kind = "objects"
			}
			want[cmp.Or(v.class, "STANDARD")+" "+kind]++
			want[v.class+" bytes"] += int64(len(v.data))
		}
	}
	for _, u := range x.uploads {
		want[u.class+" uploads"]++
		for _, part := range u.parts {
			want[u.class+" bytes of parts"] += int64(len(part))
		}
	}
	out, err := x.site.run("usage", x.name, "--json")
	var usage struct{ Bucket status.BucketUsage }
	if err := cmp.Or(err, json.NewDecoder(strings.NewReader(out)).Decode(&usage)); err != nil {
		return err
	}
	for _, c := range usage.Bucket.Classes {
		for kind, n := range map[string]int64{
			"objects": c.Objects, "versions": c.Versions, "markers": c.Markers, "bytes": c.Bytes, "uploads": c.Uploads, "bytes of parts": c.UploadBytes,
		} {
			got[c.Class+" "+kind] = n
		}
	}
	zero := func(_ string, n int64) bool { return n == 0 }
	maps.DeleteFunc(got, zero)
	if maps.DeleteFunc(want, zero); !maps.Equal(got, want) {
		return fmt.Errorf("the usage of %s is %v, want %v", x.name, got, want)
	}
	return x.compareSpace(usage.Bucket.Classes)
}
