//go:build integration

package integration

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// sealed is an object and the master key that protects it.
type sealed struct {
	bucket, key string
	master      int // of keeper.masters
	body        []byte
}

// keeper writes and reads encrypted objects all the time, through whichever node.
type keeper struct {
	t       *testing.T
	c       *netcluster.Cluster
	masters []string // the ARNs of master keys; "": the store's own
	mu      sync.Mutex
	dead    map[*netcluster.Node]bool
	made    []*sealed
	read    int
}

const keeperBuckets = 4

// any is a node that is up.
func (k *keeper) any(rnd *rand.Rand) *core.Core {
	k.mu.Lock()
	defer k.mu.Unlock()
	for {
		if n := k.c.Nodes[rnd.IntN(len(k.c.Nodes))]; !k.dead[n] {
			return n.Process().(cores.Node).Core
		}
	}
}

func (k *keeper) step(ctx context.Context, rnd *rand.Rand) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	c := k.any(rnd)
	k.mu.Lock()
	var o *sealed
	if len(k.made) > 0 && rnd.IntN(3) > 0 {
		o = k.made[rnd.IntN(len(k.made))]
	}
	n := len(k.made)
	k.mu.Unlock()
	if o != nil {
		got, err := harness.Bucket{Core: c, Name: o.bucket}.Get(ctx, o.key)
		switch {
		case err == nil && !bytes.Equal(got, o.body):
			k.t.Errorf("%s/%s reads as something else", o.bucket, o.key)
		case err != nil && !away(err):
			k.t.Errorf("%s/%s: %v", o.bucket, o.key, err)
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		k.read++
		return
	}
	o = &sealed{bucket: fmt.Sprintf("keys-%d", rnd.IntN(keeperBuckets)), key: fmt.Sprintf("%d-%x", n, rnd.Uint64()), master: rnd.IntN(len(k.masters))}
	o.body = bytes.Repeat([]byte(o.key), []int{1, 200}[rnd.IntN(2)]) // in its row, and on drives
	in := &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}
	if arn := k.masters[o.master]; arn != "" {
		bucketKey := rnd.IntN(2) == 0
		in = &objects.EncryptionInput{Mode: metapb.Encryption_SSE_KMS, Master: arn, BucketKey: &bucketKey}
	}
	if _, err := c.Objects.PutObject(ctx, harness.Account, &objects.PutInput{Bucket: o.bucket, Key: storage.Key(o.key), Body: harness.NewBody(o.body), Encryption: in}); err != nil {
		if !away(err) {
			k.t.Errorf("a new object by %q: %v", k.masters[o.master], err)
		}
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.made = append(k.made, o)
}

// away reports whether an error says that a node can't answer now.
func away(err error) bool {
	return s3err.From(err).Code == s3err.ServiceUnavailable || s3err.From(err).Code == s3err.SlowDown || errs.Is(err, errs.Closed) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// wantAll has every node read every object, but for those of a key that is gone.
func (k *keeper) wantAll(gone int) {
	k.t.Helper()
	for _, n := range k.c.Nodes {
		for _, o := range k.made {
			got, err := harness.Bucket{Core: n.Process().(cores.Node).Core, Name: o.bucket}.Get(k.t.Context(), o.key)
			if o.master == gone {
				if err == nil || len(got) > 0 || away(err) {
					k.t.Fatalf("%s: an object of a key that is gone: %d bytes, %v", n.Name, len(got), err)
				}
			} else if err != nil || !bytes.Equal(got, o.body) {
				k.t.Fatalf("%s: %s/%s by %q: %d bytes, %v", n.Name, o.bucket, o.key, k.masters[o.master], len(got), err)
			}
		}
	}
}

// again kills all nodes and starts them a while later.
func (k *keeper) again(pause time.Duration) {
	k.t.Helper()
	for _, n := range k.c.Nodes {
		n.Kill()
	}
	time.Sleep(pause)
	if err := k.c.Start(k.t.Context()); err != nil {
		k.t.Fatal(err)
	}
	time.Sleep(settle)
	awaitReady(k.t, k.c.Nodes...)
}

// keyRounds is how many nodes are killed: CAIRN_KEYS_ROUNDS, or few.
func keyRounds(t *testing.T) int {
	t.Helper()
	text := os.Getenv("CAIRN_KEYS_ROUNDS")
	if text == "" {
		return 5
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestMasterKeysRotateWhileNodesDie: whatever a rotation meets, every object is read that was written. Afterwards
// nobody needs the old seal key, nor older versions of the store's own key. A key whose deletion is scheduled takes its
// objects with it and nothing else, and is still there when the nodes come back after that date: their clocks may all
// be wrong.
func TestMasterKeysRotateWhileNodesDie(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seed.Of(t), 7))
		text := func() string { k := seal.NewKey(); return hex.EncodeToString(k[:]) }
		before, now := text(), text()
		t.Setenv("CAIRN_SEAL_KEY", before)
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: seed.Of(t)})
		k := &keeper{t: t, c: c, masters: []string{""}, dead: map[*netcluster.Node]bool{}}
		first := k.any(rnd)
		for i := range keeperBuckets {
			harness.MustMakeBucket(t, first, fmt.Sprintf("keys-%d", i))
		}
		ids := []string{"store"}
		for range 2 {
			key, err := first.Keys.Create(t.Context(), kms.Spec{Account: harness.Account.ID})
			if err != nil {
				t.Fatal(err)
			}
			k.masters, ids = append(k.masters, key.ARN), append(ids, key.ID)
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for range 4 {
			own := rand.New(rand.NewPCG(rnd.Uint64(), 1))
			running.Go(func() {
				for ctx.Err() == nil {
					k.step(ctx, own)
					time.Sleep(time.Duration(own.IntN(200)) * time.Millisecond)
				}
			})
		}
		rotations := 0
		own := rand.New(rand.NewPCG(rnd.Uint64(), 2))
		running.Go(func() {
			for ctx.Err() == nil {
				ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
				if _, err := k.any(own).Keys.Rotate(ctx, ids[own.IntN(len(ids))]); err == nil {
					rotations++
				}
				cancel()
				time.Sleep(200 * time.Millisecond)
			}
		})
		rounds := keyRounds(t)
		for i := range rounds {
			time.Sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
			n := c.Nodes[rnd.IntN(len(c.Nodes))]
			k.mu.Lock()
			k.dead[n] = true
			k.mu.Unlock()
			n.Kill()
			if i == rounds/2 { // what docs/guides/encryption-keys.md says
				t.Setenv("CAIRN_SEAL_KEY", now+","+before)
			}
			time.Sleep(time.Duration(rnd.IntN(5000)) * time.Millisecond)
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
			k.mu.Lock()
			k.dead[n] = false
			k.mu.Unlock()
		}
		time.Sleep(settle)
		awaitReady(t, c.Nodes...)
		if err := k.any(rnd).Keys.RotateSeal(t.Context()); err != nil {
			t.Fatal(err)
		}
		stop()
		running.Wait()
		if _, err := k.any(rnd).Keys.Rotate(t.Context(), "store"); err != nil {
			t.Fatal(err)
		}
		t.Logf("%d objects written, %d reads, %d rotations", len(k.made), k.read, rotations)
		if len(k.made) < 50 || rotations < 5 {
			t.Error("too little happened")
		}
		k.again(0) // docs/guides/encryption-keys.md: all nodes are started with both keys before the old one goes
		t.Setenv("CAIRN_SEAL_KEY", now)
		if _, err := k.any(rnd).Keys.ScheduleDeletion(t.Context(), ids[1], 7); err != nil {
			t.Fatal(err)
		}
		k.again(8 * 24 * time.Hour)
		if _, err := k.any(rnd).Keys.Tend(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := k.any(rnd).Keys.Key(t.Context(), "", ids[1]); err != nil {
			t.Errorf("a key is deleted as soon as the nodes are back, though their clocks may all be wrong: %v", err)
		}
		k.wantAll(1)
		if store, err := k.any(rnd).Keys.Key(t.Context(), "", "store"); err != nil || len(store.Versions) != 1 {
			t.Errorf("the store's own key: %+v, %v", store, err)
		}
		end(t, c)
	})
}
