//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// steppedBody sends stepBytes for each value from steps. In between, it sends a little, so that it does not count as
// idle.
type steppedBody struct {
	rest    io.Reader
	steps   chan struct{}
	allowed int
}

const stepBytes = 5 << 20 // more than a write keeps in memory

func (b *steppedBody) Read(p []byte) (int, error) {
	if b.allowed == 0 {
		select {
		case <-b.steps:
			b.allowed = stepBytes
		case <-time.After(time.Second):
			b.allowed = 8 << 10
		}
	}
	n, err := b.rest.Read(p[:min(len(p), b.allowed)])
	b.allowed -= n
	return n, err
}

// openUpload begins a PUT without retries. step sends more of it. finish sends the rest, and reads the object.
func (c *nodes) openUpload(p *process, class types.StorageClass, steps int) (step, finish func()) {
	t, key, data := c.t, fmt.Sprint(class, "-", steps), noiseBytes(uint64(steps), int64(steps)*stepBytes)
	signed, err := s3.NewPresignClient(p.once()).PresignPutObject(t.Context(), &s3.PutObjectInput{Bucket: &c.bucket, Key: &key, StorageClass: class})
	testkit.Must(t, err)
	body := &steppedBody{rest: bytes.NewReader(data), steps: make(chan struct{}, steps)}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, signed.URL, body)
	testkit.Must(t, err)
	req.Header, req.ContentLength = signed.SignedHeader, int64(len(data))
	result := make(chan error, 1)
	go func() {
		resp, err := http.DefaultClient.Do(req)
		if err == nil {
			text, _ := io.ReadAll(resp.Body)
			if err = resp.Body.Close(); resp.StatusCode != http.StatusOK {
				err = fmt.Errorf("%s: %s", resp.Status, text)
			}
		}
		result <- err
	}()
	return func() { body.steps <- struct{}{} }, func() {
		close(body.steps)
		if err := <-result; err != nil {
			t.Errorf("upload %s: got %v, want success", key, err)
		} else if got, err := get(t.Context(), p.once(), c.bucket, key); err != nil || !bytes.Equal(got, data) {
			t.Errorf("object %s: got %d bytes and %v, want the uploaded data", key, len(got), err)
		}
	}
}

// TestClusterKeepsUploadsAcrossARollingRestart ends long uploads in each phase of the restart, and sends short ones all
// the time.
func TestClusterKeepsUploadsAcrossARollingRestart(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	c := startNodes(t, 3, 2)
	gateway := c.all[0]
	phases := []func(){
		func() { stopAll(t, c.zone(1)) }, func() { startAll(c.zone(1)); gateway.waitWhole(clusterMax) },
		func() { stopAll(t, c.zone(2)) }, func() { startAll(c.zone(2)) },
	}
	actions := make([][]func(), len(phases))
	var short sync.WaitGroup
	stop := make(chan struct{})
	defer short.Wait()
	defer close(stop)
	for _, class := range []types.StorageClass{types.StorageClassStandard, types.StorageClassStandardIa} {
		for last := range phases {
			step, finish := c.openUpload(gateway, class, last+1)
			for i := range last {
				actions[i] = append([]func(){step}, actions[i]...)
			}
			actions[last] = append(actions[last], finish)
		}
		short.Go(func() {
			for key, data := string(class), noiseBytes(0, 200_000); ; {
				in := &s3.PutObjectInput{Bucket: &c.bucket, Key: &key, Body: bytes.NewReader(data), StorageClass: class}
				if _, err := gateway.once().PutObject(t.Context(), in); err != nil {
					t.Errorf("short upload in %s: got %v, want success", class, err)
				}
				select {
				case <-stop:
					return
				case <-time.After(200 * time.Millisecond):
				}
			}
		})
	}
	for i, phase := range phases {
		phase()
		for _, act := range actions[i] {
			act()
		}
	}
}
