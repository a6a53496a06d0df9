//go:build integration

package integration

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/events"
	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// tailed is an event as a reader of cairn events tail sees it.
type tailed struct{ position, sequencer string }

func (s *store) tail(from string) (out []tailed, lost bool, err error) {
	err = s.Events.Tail(s.Context(), events.TailQuery{Bucket: "bucket", From: from}, func(l *status.EventLine) error {
		if lost = lost || l.Lost; len(l.Event) == 0 {
			return nil
		}
		var r struct {
			S3 struct{ Object struct{ Sequencer string } }
		}
		err := json.Unmarshal(l.Event, &r)
		out = append(out, tailed{l.Position, r.S3.Object.Sequencer})
		return err
	})
	return out, lost, err
}

// TestEventsAfterRecover recovers a store from metadata that missed the last commands, after receivers have seen the
// events of those. Later events must have greater sequencers, and a reader that continues from its position must get
// all of them.
func TestEventsAfterRecover(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		s.open(true)
		t.Cleanup(func() { s.close() })
		if err := s.Events.AddTarget(t.Context(), &metapb.SysTarget{Name: "log", Kind: "log"}, nil, false); err != nil {
			t.Fatal(err)
		}
		cfg := &metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{
			Id: "all", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:::log", Events: []string{"s3:ObjectCreated:*"},
		}}}
		if err := s.Objects.PutBucketNotification(t.Context(), harness.Account, "bucket", cfg); err != nil {
			t.Fatal(err)
		}
		s.put("k", 100)
		time.Sleep(time.Minute)
		left, gone := s.survivors()
		s.close()
		image := s.fs.CrashClone(1)
		s.open(true)
		for range 5 {
			s.put("k", 100)
		}
		before, _, err := s.tail("begin")
		if err != nil || len(before) != 6 {
			t.Fatal(before, err)
		}
		last := before[len(before)-1]
		s.close()
		for _, dir := range left { // their metadata is outdated
			s.copyDir(image, dir+"/raftlog")
			s.copyDir(image, dir+"/state")
		}
		for _, dir := range gone {
			if err := errors.Join(s.fs.RemoveTree(dir), s.fs.MkdirAll(dir, 0o755)); err != nil {
				t.Fatal(err)
			}
		}
		c := config.Default()
		c.DataDir, c.Zones, c.DrivesPerZone = "/data", 3, 2
		if _, err := core.RecoverStopped(t.Context(), c, core.Env{FS: s.fs}, "", gone, false); err != nil {
			t.Fatal(err)
		}
		s.open(true)
		const more = 10
		for range more {
			s.put("k", 100)
		}
		all, _, err := s.tail("begin")
		if err != nil || len(all) < more {
			t.Fatal(all, err)
		}
		if first := all[len(all)-more]; first.sequencer <= last.sequencer {
			t.Errorf("the first event of the key after the recovery has the sequencer %s, but receivers have seen %s", first.sequencer, last.sequencer)
		}
		if got, lost, err := s.tail(last.position); err != nil || lost || len(got) != more {
			t.Errorf("a reader that continues from its position gets %d of %d events, lost %v: %v", len(got), more, lost, err)
		}
	})
}
