//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/storage/base/retry"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// Clients write to both machines all the time, even to a former primary in its first moments.
func TestTenFailoversLoseNothingAndNeverFork(t *testing.T) {
	tier.Release(t)
	c := startNodes(t, 2, 1)
	object := func(n int) (string, []byte) { return fmt.Sprint(n), noiseBytes(uint64(n), int64(100+n/2%2*5000)) }
	var mu sync.Mutex
	var acknowledged [2][]int // by machine
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for i, p := range c.all {
		client := p.client()
		writers.Go(func() {
			for n := i; retry.Sleep(ctx, 50*time.Millisecond); n += 2 {
				key, body := object(n)
				if _, err := client.PutObject(ctx, &s3.PutObjectInput{Bucket: &c.bucket, Key: &key, Body: bytes.NewReader(body)}); err == nil {
					mu.Lock()
					acknowledged[i] = append(acknowledged[i], n)
					mu.Unlock()
				}
			}
		})
	}
	awaitWrites := func(i int) {
		count := func() int {
			mu.Lock()
			defer mu.Unlock()
			return len(acknowledged[i])
		}
		before := count()
		wait.Until(t, clusterMax, c.names[i]+" acknowledges writes", func() bool { return count() > before+3 })
	}
	for failover := range 10 {
		lost, left := failover%2, 1-failover%2
		wait.NoError(t, clusterMax, func() error {
			time.Sleep(500 * time.Millisecond)
			if p := c.all[lost].status().Protection; p == nil || !strings.Contains(p.Text, c.names[left]+" can fail") {
				return fmt.Errorf("before failover %d, status says %+v, want %s to be the secondary", failover+1, p, c.names[left])
			}
			return nil
		})
		awaitWrites(lost)
		c.all[lost].kill()
		c.all[left].recover("--lost", c.names[lost])
		awaitWrites(left)
		c.all[lost].start()
		awaitWrites(lost)
	}
	stop()
	writers.Wait()
	all := append(acknowledged[0], acknowledged[1]...)
	for i, p := range c.all {
		client := p.client()
		for _, n := range all {
			key, body := object(n)
			if got, err := get(t.Context(), client, c.bucket, key); err != nil || !bytes.Equal(got, body) {
				t.Errorf("%s reads %d bytes of %s and %v, want the acknowledged object", c.names[i], len(got), key, err)
			}
		}
	}
	t.Logf("%d writes were acknowledged", len(all))
}
