//go:build e2e && long

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// TestCostBesideReleased prints what requests cost the server in processor time, beside what they cost the released
// binary. Both take the same requests at the same time, so that whatever else makes the machine slow is the same for
// both.
func TestCostBesideReleased(t *testing.T) {
	const rounds, each, clients = 8, 2000, 8
	for _, size := range []int{4 << 10, 1 << 20} {
		n := each
		if size > 64<<10 {
			n /= 10
		}
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			old := prepare(t, zones()...).runs(released)
			old.start()
			both := [2]*process{old, start(t, zones()...)}
			var buckets [2]string
			for i, p := range both {
				buckets[i] = newBucket(t, p.endpoint)
			}
			body := noiseBytes(1, int64(size))
			for _, op := range []string{"PUT", "GET"} {
				var cost [2]time.Duration
				for round := range rounds + 1 {
					before := [2]time.Duration{both[0].cpu(), both[1].cpu()}
					var wg sync.WaitGroup
					for i, p := range both {
						for w := range clients {
							wg.Go(func() { p.load(op, buckets[i], w, n/clients, body) })
						}
					}
					wg.Wait()
					if round > 0 { // the first one warms up
						cost[0] += both[0].cpu() - before[0]
						cost[1] += both[1].cpu() - before[1]
					}
				}
				us := func(d time.Duration) int64 { return d.Microseconds() / int64(rounds*(n/clients*clients)) }
				t.Logf("%s of %d bytes: %d us of CPU, the released binary %d: %.3f", op, size, us(cost[1]), us(cost[0]), float64(cost[1])/float64(cost[0]))
			}
		})
	}
}

// load puts or gets the objects of one client.
func (p *process) load(op, bucket string, client, n int, body []byte) {
	c := p.client()
	for i := range n {
		key := aws.String(fmt.Sprintf("%d/%d", client, i))
		if op == "PUT" {
			if _, err := c.PutObject(p.t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: key, Body: bytes.NewReader(body)}, unsignedPayload); err != nil {
				p.t.Error(err)
				return
			}
			continue
		}
		out, err := c.GetObject(p.t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: key})
		if err == nil {
			_, err = io.Copy(io.Discard, out.Body)
			out.Body.Close()
		}
		if err != nil {
			p.t.Error(err)
			return
		}
	}
}
