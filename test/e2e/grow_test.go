//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestGrowAndShrink: a process with one drive and one of everything becomes six nodes in three zones, and then three
// again. Each time all of it is there without any one zone.
func TestGrowAndShrink(t *testing.T) {
	tier.Release(t)
	clock := newClock(t)
	f := newFleet(t, "--restore-time-max", "1ms")
	first := f.add("a", 0)
	first.args = f.extra
	first.start()
	e := fillStore(t, first.process)
	first.stop(startTimeout)
	clock.step("one process with one of everything")

	first.args = append(first.first, "--cluster-init")
	first.drives = []string{filepath.Join(first.data, "zone-a", "drive-1")} // where the process has it by itself
	first.start()
	f.founded(first)
	f.join(f.add("a", 1))
	f.until("two nodes share the data", changeMax, func(s *status.Status) string {
		if len(s.Plans) == 0 || s.Plans[0].Scheme != "1+1" {
			return "STANDARD is not mirrored yet"
		}
		return ""
	})
	for _, zone := range []string{"b", "b", "c", "c"} {
		f.join(f.add(zone, 1))
	}
	f.until("six nodes, and all is as meant", changeMax, f.unfinished)
	clock.step("six nodes in three zones")
	f.withoutEachZone(e, "of six nodes")
	clock.step("each zone was lost once")

	for _, zone := range []string{"a", "b", "c"} {
		f.must("cluster", "leave", f.in(zone)[1].name)
	}
	for _, zone := range []string{"a", "b", "c"} {
		m := f.in(zone)[1]
		f.until(m.name+" has left", changeMax, gone(m))
		f.leave(m)
	}
	f.until("three nodes, and all is as meant", changeMax, f.unfinished)
	clock.step("three nodes")
	f.withoutEachZone(e, "of three nodes")
	clock.step("each zone was lost once")
	first.wantClean()
	clock.step("verified")
}

// withoutEachZone kills one zone after the other, and compares what the others have.
func (f *fleet) withoutEachZone(e *everything, of string) {
	f.t.Helper()
	for _, zone := range []string{"a", "b", "c"} {
		for _, m := range f.in(zone) {
			m.kill()
		}
		var other *member
		for _, m := range f.all {
			if m.zone != zone {
				other = m
			}
		}
		f.until("served without zone "+zone, clusterMax, func(s *status.Status) string {
			for _, d := range s.Drives {
				if d.Zone == zone && d.State != "down" {
					return "the zone is not recorded as down yet"
				}
			}
			return ""
		})
		e.same(other.process, "without zone "+zone+" "+of, "class/ONEZONE_IA/") // which lies in one zone
		for _, m := range f.in(zone) {
			m.launch()
		}
		for _, m := range f.all {
			m.waitReady(clusterMax)
		}
		f.until("whole again", changeMax, lacks)
	}
}

// TestEmptiedDrive: a drive that had its part of 50,000 objects is emptied. It is filled again, cairn verify finds
// nothing, and then all objects are read without any one zone.
func TestEmptiedDrive(t *testing.T) {
	tier.Release(t)
	const objects = 50_000
	clock := newClock(t)
	p := start(t, zones()...)
	bucket := newBucket(t, p.endpoint)
	body := func(i int) []byte { return noiseBytes(uint64(i), int64(1100+i%5000)) }
	each := func(do func(i int) error) {
		t.Helper()
		var next atomic.Int64
		var wg sync.WaitGroup
		for range 16 {
			wg.Go(func() {
				for i := int(next.Add(1)) - 1; i < objects && !t.Failed(); i = int(next.Add(1)) - 1 {
					if err := do(i); err != nil {
						t.Errorf("object %d: %v", i, err)
					}
				}
			})
		}
		wg.Wait()
		if t.Failed() {
			t.FailNow()
		}
	}
	c := p.client()
	each(func(i int) error {
		_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String(fmt.Sprint(i)), Body: bytes.NewReader(body(i))})
		return err
	})
	clock.step("50,000 objects")
	zone := string(rune('a' + rand.New(rand.NewPCG(seed.Of(t), 0)).IntN(3)))
	drive := filepath.Join(p.data, "zone-"+zone, "drive-1")
	lose(t, drive)
	if err := os.Mkdir(drive, 0o755); err != nil {
		t.Fatal(err)
	}
	time.Sleep(settle) // until it is noticed
	p.waitWhole(changeMax)
	clock.step("repaired")
	p.wantClean()
	clock.step("verified")
	for _, zone := range []string{"a", "b", "c"} {
		dir := filepath.Join(p.data, "zone-"+zone)
		p.kill()
		if err := os.Rename(dir, dir+".away"); err != nil {
			t.Fatal(err)
		}
		p.start()
		c = p.client()
		each(func(i int) error {
			got, err := get(t.Context(), c, bucket, fmt.Sprint(i))
			if err == nil && !bytes.Equal(got, body(i)) {
				err = errors.New("it has other bytes")
			}
			return err
		})
		p.kill()
		if err := errors.Join(os.RemoveAll(dir), os.Rename(dir+".away", dir)); err != nil {
			t.Fatal(err)
		}
		p.start()
		p.waitWhole(changeMax)
		clock.step("all read without zone " + zone)
	}
}
