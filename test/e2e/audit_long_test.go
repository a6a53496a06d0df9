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

// TestAuditCost prints what a request costs the server in processor time with records of it, beside a server that makes
// none. They take the same requests in turn. What is shipped meanwhile counts. A sync costs more on a disk than on a
// tmpfs: see TMPDIR.
func TestAuditCost(t *testing.T) {
	const rounds, each, clients = 10, 1600, 8
	ways := []string{"off", "on", "on, --later"}
	var all [3]*process
	var buckets [3]string
	for i := range all {
		all[i] = start(t)
		buckets[i] = newBucket(t, all[i].endpoint)
		logs := newBucket(t, all[i].endpoint)
		switch i {
		case 1:
			all[i].audit("on", "--bucket", logs)
		case 2:
			all[i].audit("on", "--bucket", logs, "--later")
		}
	}
	body := noiseBytes(1, 4<<10)
	for _, op := range []string{"PUT", "GET"} {
		var before, cost [3]time.Duration
		for round := range rounds + 1 {
			for i, p := range all {
				if round == 1 { // the first one warms up
					before[i] = p.cpu()
				}
				var wg sync.WaitGroup
				for w := range clients {
					wg.Go(func() { p.load(op, buckets[i], w, each/clients, body) })
				}
				wg.Wait()
			}
		}
		for i, p := range all {
			cost[i] = p.cpu() - before[i]
		}
		for i, way := range ways {
			t.Logf("%s of 4 KiB, audit %s: takes %.1f us of CPU, %.3f", op, way, float64(cost[i].Microseconds())/(rounds*each), float64(cost[i])/float64(cost[0]))
		}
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
