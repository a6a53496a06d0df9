//go:build e2e && long

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// TestEncryptionCost compares the processor time of requests to a bucket that encrypts (SSE-S3) with that of the same
// to one that does not, in the same minutes: the servers take turns, so that what disturbs one disturbs all.
// CAIRN_E2E_BESIDE names another binary, of before a change, whose encryption is measured, too.
func TestEncryptionCost(t *testing.T) {
	for _, c := range []struct{ size, each, rounds int }{{4 << 10, 4000, 16}, {16 << 20, 24, 12}} {
		for name, args := range map[string][]string{"one drive": nil, "six drives": zones()} {
			t.Run(fmt.Sprint(name, "/", c.size), func(t *testing.T) { encryptionCost(t, args, c.size, c.each, c.rounds) })
		}
	}
}

// crypting is a server with a bucket.
type crypting struct {
	*process
	bucket string
	what   string
}

func newCrypting(t *testing.T, what string, bin func() (string, error), args ...string) *crypting {
	p := prepare(t, args...).runs(bin)
	p.start()
	return &crypting{process: p, bucket: newBucket(t, p.endpoint), what: what}
}

func encryptionCost(t *testing.T, args []string, size, each, rounds int) {
	const clients = 8
	body := noiseBytes(1, int64(size))
	all := []*crypting{newCrypting(t, "without encryption", build, append([]string{"--default-encryption", "none"}, args...)...), newCrypting(t, "with it", build, args...)}
	if beside := os.Getenv("CAIRN_E2E_BESIDE"); beside != "" {
		all = append(all, newCrypting(t, "with it in "+beside, func() (string, error) { return beside, nil }, args...))
	}
	request := func(p *crypting, get bool) time.Duration {
		before := p.cpu()
		var wg sync.WaitGroup
		for w := range clients {
			wg.Go(func() {
				c := p.client()
				for i := range each / clients {
					key, err := aws.String(fmt.Sprintf("%d/%d", w, i%100)), error(nil)
					if get {
						var o *s3.GetObjectOutput
						if o, err = c.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &p.bucket, Key: key}); err == nil {
							_, err = io.Copy(io.Discard, o.Body)
							o.Body.Close()
						}
					} else {
						_, err = c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &p.bucket, Key: key, Body: bytes.NewReader(body)}, unsignedPayload)
					}
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		return p.cpu() - before
	}
	for _, get := range []bool{false, true} {
		took := make([]time.Duration, len(all))
		for round := range rounds + 2 {
			for i := range all {
				n := (i + round) % len(all)
				if cpu := request(all[n], get); round >= 2 { // the first turns of each warm up
					took[n] += cpu
				}
			}
		}
		for i, p := range all {
			t.Logf("%s of %d bytes, %s: %.1f us, %.3f times", map[bool]string{false: "PUT", true: "GET"}[get], size, p.what, float64(took[i].Microseconds())/float64(rounds*each), float64(took[i])/float64(took[0]))
		}
	}
}
