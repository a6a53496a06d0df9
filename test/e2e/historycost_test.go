//go:build e2e && long

package e2e

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"cairn/test/testkit"
)

// TestHistoryCost prints the CPU time of a server whose bucket keeps history, divided by that of a server whose
// bucket does not. They take the same requests in turn. The objects are inline, which is the worst case: hiding one
// writes all its data again, and saves no work for freeing chunks.
func TestHistoryCost(t *testing.T) {
	const rounds, keys, clients = 20, 2000, 8
	servers, bucket, body := [2]*process{start(t), start(t)}, "cost", noiseBytes(1, 500)
	for _, p := range servers {
		_, err := p.client().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket})
		testkit.Must(t, err)
	}
	command(t, operatorEnv(t, servers[1]), t.TempDir(), "bash", "-c", "cairn bucket history cost --days 7")
	write := func(c *s3.Client, key string) error {
		_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(body)}, unsignedPayload)
		return err
	}
	for _, request := range []struct {
		name string
		send func(c *s3.Client, key string) error
	}{
		{"PUT of a new key", write},
		{"PUT that overwrites", write},
		{"listing of 20 keys", func(c *s3.Client, key string) error {
			_, err := c.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket, StartAfter: &key, MaxKeys: new(int32(20))})
			return err
		}},
		{"DELETE", func(c *s3.Client, key string) error {
			_, err := c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &bucket, Key: &key})
			return err
		}},
	} {
		before := [2]time.Duration{servers[0].cpu(), servers[1].cpu()}
		for round := range rounds {
			for turn := range servers {
				var group errgroup.Group
				group.SetLimit(clients)
				c := servers[(round+turn)%2].client()
				for i := range keys {
					group.Go(func() error { return request.send(c, fmt.Sprint(round, "/", i)) })
				}
				testkit.Must(t, group.Wait())
			}
		}
		without, with := servers[0].cpu()-before[0], servers[1].cpu()-before[1]
		t.Logf("%s: %v of CPU without history, and %.3f times that with it", request.name, without/(rounds*keys), float64(with)/float64(without))
	}
}
