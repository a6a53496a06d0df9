//go:build integration

package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/server/core"
	"cairn/server/limits"
	"cairn/server/limits/quota"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

const (
	quotaObject = 10_000 // more than an upload and its part count for their metadata
	quotaSize   = 700 * quotaObject
)

func TestQuotaIsExactOnOneNode(t *testing.T)         { fillQuota(t, 1, 1) }
func TestQuotaHoldsItsMarginOnSixNodes(t *testing.T) { fillQuota(t, 3, 2) }

type acceptedWrite struct {
	node         int
	began, ended time.Time
}

// fillQuota lets 32 writers fill a quota while ranges split, merge and change their leaders.
func fillQuota(t *testing.T, zones, nodesPerZone int) {
	tier.Integration(t)
	s, keys := seed.Of(t), []string{"a", "b", "c", "d", "e"}
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: zones, NodesPerZone: nodesPerZone, Seed: s, Plaintext: true, Workers: true,
			Tune: func(tune *core.Tuning) { tune.SplitEvery = time.Second }})
		testkit.Must(t, cores.Start(t.Context(), c))
		if time.Sleep(settle); zones > 1 {
			awaitSpread(t, c.Nodes...)
		}
		first := coreAt(c.Nodes[0])
		testkit.Must(t, first.Limits().SetBucketSize(t.Context(), cores.Bucket, quotaSize))
		row, err := first.Meta.BucketNamed(t.Context(), cores.Bucket)
		testkit.Must(t, err)
		ctx, calm := context.WithTimeout(t.Context(), patience)
		var writers, faults sync.WaitGroup
		var mu sync.Mutex
		var accepted []acceptedWrite
		merges, failed := 0, 0
		faults.Go(func() {
			for rnd := rand.New(rand.NewPCG(s, 1)); ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
				if reshape(ctx, c, rnd, keys, 3) {
					merges++
				}
			}
		})
		if zones > 1 {
			faults.Go(func() { time.Sleep(12 * time.Second); replaceLeader(c) })
		}
		for w := range 32 {
			node, rnd := w%len(c.Nodes), rand.New(rand.NewPCG(s, uint64(2+w)))
			writers.Go(func() {
				for i := 0; ctx.Err() == nil; i++ {
					time.Sleep(time.Duration(rnd.IntN(2000)) * time.Millisecond)
					began, key := time.Now(), storage.Key(fmt.Sprint(keys[rnd.IntN(len(keys))], w, "/", i))
					err := writeForQuota(ctx, coreAt(c.Nodes[node]).Objects, objects.Account{ID: row.Owner}, key, rnd.IntN(4) == 0)
					if err != nil && s3err.From(err).Code == s3err.QuotaExceeded {
						return
					}
					mu.Lock()
					if accepted = append(accepted, acceptedWrite{node, began, time.Now()}); err != nil {
						failed++ // it may have taken effect
					}
					mu.Unlock()
				}
				t.Errorf("writer %d never got QuotaExceeded", w)
			})
		}
		writers.Wait()
		calm()
		faults.Wait()
		l, err := first.Limits().Get(t.Context(), limits.Subject{Bucket: cores.Bucket})
		testkit.Must(t, err)
		used := int(l.Used["size"])
		t.Logf("%d of %d bytes, %d failed writes, %d merges", used, quotaSize, failed, merges)
		if used < quotaSize || zones == 1 && used > quotaSize || merges == 0 {
			t.Errorf("%d bytes after %d merges, want a full quota of %d and some merges", used, merges, quotaSize)
		}
		if n := used / quotaObject; n > len(accepted) || n < len(accepted)-failed {
			t.Errorf("the usage is %d writes, but the clients count %d, of which %d failed", n, len(accepted), failed)
		}
		checkMargin(t, accepted, failed)
		end(t, c)
	})
}

// checkMargin checks that each write fits next to the earlier ones of its node, and the old enough ones of the others.
func checkMargin(t *testing.T, accepted []acceptedWrite, failed int) {
	for _, w := range accepted {
		known := 1 - failed
		for _, o := range accepted {
			if age := w.began.Sub(o.ended); age > quota.MaxAge || age > 0 && o.node == w.node {
				known++
			}
		}
		if known*quotaObject > quotaSize {
			t.Errorf("node %d accepted a write although it had to know of %d", w.node, known-1)
		}
	}
}

// replaceLeader cuts off the leader of the first range until another node leads it.
func replaceLeader(c *netcluster.Cluster) {
	id, _ := coreAt(c.Nodes[0]).Meta.GroupOf(1, "")
	old := awaitLeaderExcept(c, id, nil)
	c.CutNode(old, false)
	awaitLeaderExcept(c, id, old)
	c.Heal()
}

func awaitLeaderExcept(c *netcluster.Cluster, id topology.GroupID, except *netcluster.Node) *netcluster.Node {
	for ; ; time.Sleep(100 * time.Millisecond) {
		for _, n := range c.Nodes {
			for _, g := range coreAt(n).Groups.Status() {
				if g.Group == id && g.Local && n != except {
					return n
				}
			}
		}
	}
}

func writeForQuota(ctx context.Context, o *objects.Store, acct objects.Account, key storage.Key, multipart bool) error {
	body := harness.NewBody(make([]byte, quotaObject))
	if !multipart {
		_, err := o.PutObject(ctx, acct, &objects.PutInput{Bucket: cores.Bucket, Key: key, Body: body})
		return err
	}
	up, err := o.CreateUpload(ctx, acct, &objects.CreateUploadInput{Bucket: cores.Bucket, Key: key})
	if err != nil {
		return err
	}
	part, err := o.UploadPart(ctx, acct, &objects.UploadPartInput{Bucket: cores.Bucket, Key: key, UploadID: up.ID, Number: 1, Body: body})
	if err != nil {
		return err
	}
	parts := []objects.CompletePart{{Number: 1, ETag: part.ETag}}
	_, err = o.CompleteUpload(ctx, acct, &objects.CompleteInput{Bucket: cores.Bucket, Key: key, UploadID: up.ID, Parts: parts})
	return err
}

func openForQuota(b *testing.B) *core.Core {
	c := harness.MustOpen(b, harness.Options{FS: memfs.New(), Dir: "/data", Zones: 1, DrivesPerZone: 1})
	b.Cleanup(func() { testkit.Must(b, c.Close()) })
	return c
}

func BenchmarkPutWithQuota(b *testing.B) {
	for _, size := range []int64{0, 1 << 50} {
		b.Run(fmt.Sprint("quota=", size > 0), func(b *testing.B) {
			c, body := openForQuota(b), make([]byte, 100)
			bucket := harness.MustMakeBucket(b, c, "bench")
			testkit.Must(b, c.Limits().SetBucketSize(b.Context(), "bench", size))
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				testkit.Must(b, bucket.Put(b.Context(), fmt.Sprint(i), body))
			}
		})
	}
}

// BenchmarkIdleQuotas measures all that 10,000 idle quotas cost in each limits.WatchInterval.
func BenchmarkIdleQuotas(b *testing.B) {
	c := openForQuota(b)
	for i := range 10_000 {
		name := fmt.Sprint("bucket-", i)
		bucket := harness.MustMakeBucket(b, c, name)
		testkit.Must(b, bucket.Put(b.Context(), "key", []byte("data")))
		testkit.Must(b, c.Limits().SetBucketSize(b.Context(), name, 1<<30))
	}
	w := limits.Watcher{Service: c.Limits(), Enforcer: quota.New(nil, s3err.QuotaExceeded), LeadsSystem: func() bool { return true }}
	for b.Loop() {
		_, _, err := w.Step(b.Context())
		testkit.Must(b, err)
	}
}
