//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// successorWait is how long docs/start/failed-node.md says that a new machine waits for the node of its name.
const successorWait = 5 * time.Minute

// smallMachine is a node in its own zone, with small disks.
type smallMachine struct {
	*process
	disks []*disk
}

// newSmallMachine installs a machine with two disks, unless it is given some. Zone w is a witness.
func newSmallMachine(t *testing.T, zone string, member *smallMachine, disks []*disk) *smallMachine {
	t.Helper()
	m := &smallMachine{disks: disks}
	m.process = prepare(t, "--node", zone+"1", "--zone", zone, "--machine", zone, "--cluster-listen", freePorts(t, 1)[0],
		"--console-listen", "off", "--encrypt-metadata")
	count, label := 2, ""
	if zone == "w" {
		count, label = 1, ",label=meta"
	}
	for len(m.disks) < count {
		m.disks = append(m.disks, newDisk(t, t.TempDir(), "disk", 192<<20))
	}
	for _, d := range m.disks {
		m.args = append(m.args, "--drive", "path="+d.path+label)
	}
	t.Cleanup(m.kill) // before its disks are unmounted
	if member == nil {
		m.args = append(m.args, "--cluster-init")
		return m
	}
	token := filepath.Join(t.TempDir(), "token")
	if code, _, why := member.admins("cluster", "token", "--output", token); code != 0 {
		t.Fatalf("want a join token: %s", why)
	}
	m.args = append(m.args, "--join-token", "@"+token)
	return m
}

// awaitZoneProtection waits until any zone may fail, and status sees nothing to repair.
func (m *smallMachine) awaitZoneProtection() (s status.Status) {
	m.t.Helper()
	if !wait.Poll(2*clusterMax, 2*time.Second, func() bool {
		s = m.status()
		return s.Protection != nil && s.Protection.Zone && s.Redundancy.Whole && len(s.Moves) == 0 &&
			!slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.Fails() })
	}) {
		m.t.Fatalf("want a store that survives a zone, got %+v: %q", s.Protection, s.Warnings)
	}
	m.waitWhole(clusterMax)
	return s
}

// drivesOf returns the IDs of a node's drives, and the bytes that were written to their extents.
func drivesOf(s status.Status, node string) (ids []string, written int64) {
	for _, d := range s.Drives {
		if d.Node == node {
			ids, written = append(ids, d.ID), written+d.BytesLive+d.BytesDead
		}
	}
	return ids, written
}

// keepUploading writes a small object every two seconds, without retries, until stop is called. That returns their size.
func keepUploading(t *testing.T, e endpoint, bucket string) (stop func() int64) {
	ctx, cancel := context.WithCancel(t.Context())
	var uploads sync.WaitGroup
	var written int64
	uploads.Go(func() {
		client, body := e.once(), noiseBytes(1, 20_000)
		for tick := time.Tick(2 * time.Second); ctx.Err() == nil; <-tick {
			key := fmt.Sprint("meanwhile-", written)
			_, err := client.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(body)})
			if written += int64(len(body)); err != nil && ctx.Err() == nil {
				t.Errorf("an upload fails during the replacement: %v", err)
			}
		}
	})
	return func() int64 { cancel(); uploads.Wait(); return written }
}

func TestClusterReplacesAMachineWithOnlyAToken(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	for name, test := range map[string]struct {
		third       string
		keepsDrives bool
	}{
		"three machines": {third: "c"},
		"witness":        {third: "w"},
		"intact drives":  {third: "c", keepsDrives: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkReplacement(t, test.third, test.keepsDrives)
		})
	}
}

// checkReplacement fills a store to 85%, and reinstalls its first machine.
func checkReplacement(t *testing.T, third string, keepsDrives bool) {
	a := newSmallMachine(t, "a", nil, nil)
	a.start()
	b, c := newSmallMachine(t, "b", a, nil), newSmallMachine(t, third, a, nil)
	b.start()
	c.start()
	const objectBytes = 4 << 20
	capacity, bucket, objects := b.awaitZoneProtection().Space.UsableBytes, newBucket(t, b.endpoint), 0
	for ; int64(objects)*objectBytes < capacity*85/100; objects++ {
		key, body := fmt.Sprint(objects), noiseBytes(uint64(objects), objectBytes)
		_, err := b.client().PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(body)})
		testkit.Must(t, err)
	}
	before := b.awaitZoneProtection()

	a.kill()
	for _, d := range a.disks {
		if !keepsDrives {
			d.unmount()
			*d = *newDisk(t, filepath.Dir(d.path), filepath.Base(d.path), 192<<20) // its file system hides the former one
		}
	}
	time.Sleep(stallFails)
	stop := keepUploading(t, b.endpoint, bucket)
	defer stop()
	successor := newSmallMachine(t, "a", b, a.disks)
	successor.launch()
	waitReason(t, successor.process, "Unless it returns, this machine takes its place at")
	successor.waitReady(successorWait + clusterMax)
	after := b.awaitZoneProtection()
	uploaded := stop()

	oldDrives, held := drivesOf(before, "a1")
	newDrives, written := drivesOf(after, "a1")
	_, otherBefore := drivesOf(before, "b1")
	_, otherAfter := drivesOf(after, "b1")
	t.Logf("%d objects fill %d of %d bytes; a1 held %d bytes, its successor has %d", objects, objects*objectBytes, capacity, held, written)
	ofUploads := 3 * uploaded // a zone may have two copies of each, with their headers
	if written > held*11/10+ofUploads || otherAfter > otherBefore+ofUploads {
		t.Errorf("a1 has %d bytes for %d, and b1 has %d for %d, want only the missing shards and %d uploaded bytes to be written",
			written, held, otherAfter, otherBefore, uploaded)
	}
	if slices.Equal(oldDrives, newDrives) != keepsDrives {
		t.Errorf("a1 had the drives %v and has %v, want the same ones only if they are intact", oldDrives, newDrives)
	}

	// The predecessor returns without its disks. It has their paths, so the successor must let go of them.
	successor.stop(startTimeout)
	for _, d := range a.disks {
		d.unmount()
	}
	a.launch()
	select {
	case <-a.done:
	case <-time.After(startTimeout):
		t.Fatal("want the predecessor to stop")
	}
	if log, _ := os.ReadFile(a.log.Name()); !strings.Contains(string(log), "This machine was replaced") {
		t.Error("want the predecessor to say that it was replaced")
	}
	for _, d := range a.disks {
		d.mount()
	}
	successor.start()
	b.awaitZoneProtection()

	b.kill()
	time.Sleep(stallFails)
	for i := range objects {
		got, err := get(t.Context(), successor.client(), bucket, fmt.Sprint(i))
		if err != nil || !bytes.Equal(got, noiseBytes(uint64(i), objectBytes)) {
			t.Fatalf("want object %d from the successor without b1, got %d bytes: %v", i, len(got), err)
		}
	}
}
