//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

// One user floods three nodes over 96 connections, and never backs off. Run this test on an idle machine.
func TestRateLimitShieldsOthersFromAFlood(t *testing.T) {
	tier.Release(t)
	const rate, connections, duration = 200, 96, 30 * time.Second
	c := startNodes(t, 3, 1)
	run := func(args ...string) string {
		code, out, problem := c.all[0].admins(args...)
		if code != 0 {
			t.Fatalf("cairn %v ended with %d, want 0: %s", args, code, problem)
		}
		return out
	}
	body := strings.NewReader(strings.Repeat("x", 4096))
	_, err := c.all[0].client().PutObject(t.Context(), &s3.PutObjectInput{Bucket: &c.bucket, Key: new("a"), Body: body})
	testkit.Must(t, err)
	// newUser returns a function that reads the object at a node, and reports whether it was served.
	newUser := func(name string) func(node int) bool {
		var keys struct {
			Access string `json:"access_key"`
			Secret string `json:"secret_key"`
		}
		testkit.Must(t, json.Unmarshal([]byte(run("user", "add", name, "--bucket", c.bucket, "--read-only", "--json")), &keys))
		client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
		t.Cleanup(client.CloseIdleConnections)
		var urls []string
		for _, p := range c.all {
			r, err := http.NewRequest("GET", p.url()+"/"+c.bucket+"/a", nil)
			testkit.Must(t, err)
			sdktest.Signer{Key: keys.Access, Secret: keys.Secret}.Presign(t, r, time.Hour)
			urls = append(urls, r.URL.String())
		}
		return func(node int) bool {
			resp, err := client.Get(urls[node%len(urls)])
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			_, err = io.Copy(io.Discard, resp.Body)
			return err == nil && resp.StatusCode == http.StatusOK
		}
	}
	noisy, quiet := newUser("noisy"), newUser("quiet")
	measure := func(flooders int, d time.Duration) (median time.Duration, perSecond float64) {
		ctx, cancel := context.WithTimeout(t.Context(), d)
		defer cancel()
		var served atomic.Int64
		var all sync.WaitGroup
		for i := range flooders {
			all.Go(func() {
				for ctx.Err() == nil {
					if noisy(i) {
						served.Add(1)
					}
				}
			})
		}
		var took []time.Duration
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			began := time.Now()
			if !quiet(len(took)) {
				t.Error("a request of the other user failed, want all to be served")
				cancel()
			}
			took = append(took, time.Since(began))
		}
		all.Wait()
		slices.Sort(took)
		return took[len(took)/2], float64(served.Load()) / d.Seconds()
	}
	alone, _ := measure(0, duration/6)
	unlimited, flood := measure(connections, duration/6)
	run("limits", "set", "--user", "noisy", "--read-requests", fmt.Sprint(rate))
	limited, got := measure(connections, duration)
	t.Logf("median: %v alone, %v beside %.0f requests/s without a limit, %v beside %.0f/s with it", alone, unlimited, flood, limited, got)
	if got < 0.9*rate || got > 1.1*rate {
		t.Errorf("%.0f requests per second were served, want %d within 10%%", got, rate)
	}
	if limited > 2*alone {
		t.Errorf("the other user's median is %v, want at most twice %v", limited, alone)
	}
}
