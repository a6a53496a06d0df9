//go:build e2e

package e2e

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// calendar makes the files in a provider's listings older.
type calendar struct {
	mu        sync.Mutex
	midnights []time.Time // each adds a day to the age of the files before it
}

// withCalendar puts a calendar in front of the provider. Call it before the provider is registered.
func (c *cloud) withCalendar() *calendar {
	target, err := url.Parse(c.url)
	testkit.Must(c.t, err)
	cal, proxy := &calendar{}, httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = cal.age
	front := httptest.NewServer(proxy)
	c.t.Cleanup(front.Close)
	c.url = front.URL
	return cal
}

func (c *calendar) pass(days int) {
	time.Sleep(time.Second) // listings can have whole seconds
	c.mu.Lock()
	c.midnights = append(c.midnights, slices.Repeat([]time.Time{time.Now().Truncate(time.Second)}, days)...)
	c.mu.Unlock()
}

func (c *calendar) age(resp *http.Response) error {
	if !resp.Request.URL.Query().Has("list-type") {
		return nil
	}
	body, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close() // it has been read
	c.mu.Lock()
	defer c.mu.Unlock()
	body = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d`).ReplaceAllFunc(body, func(text []byte) []byte {
		const layout = "2006-01-02T15:04:05"
		written, _ := time.Parse(layout, string(text)) // the pattern has matched
		days := slices.DeleteFunc(slices.Clone(c.midnights), func(midnight time.Time) bool { return !written.Before(midnight) })
		return written.AddDate(0, 0, -len(days)).AppendFormat(nil, layout)
	})
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return err
}

func (p *process) awaitCondition(name string) {
	p.t.Helper()
	wait.Until(p.t, clusterMax, "the condition "+name, func() bool {
		return slices.ContainsFunc(p.status().Conditions, func(c status.Condition) bool { return c.Name == name })
	})
}

func TestOffsiteBackupOutlastsAnIntruderWithTheRootKey(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	own, foreign := startCloud(t, provider.AWS()), startCloud(t, provider.AWS())
	days := own.withCalendar()
	p := start(t, offsiteFlags()...)
	e := &everything{t: t, p: p, content: noiseBytes, frozen: true}
	e.buckets()
	keys := []string{"a", "b", "c"}
	for _, key := range keys {
		e.put(plainBucket, key, 200_000, nil)
	}
	own.register(p)
	own.attach(p, backupBucket, "backup", "start", "cloud/"+backupBucket, "--wait")
	e.want = e.look()

	leaked := p.endpoint
	p.mustAdmin("backup", "start", "--keep", "1", "--wait")
	p.awaitCondition("backup-changed")
	for _, key := range keys {
		_, err := p.client().DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(plainBucket), Key: &key})
		testkit.Must(t, err)
	}
	for range 2 {
		p.awaitRound()
		days.pass(7)
	}
	p.awaitRound()
	p.awaitCondition("backup-shrunk")
	p.mustAdmin(append([]string{"site", "add", "theirs", "--kind", "s3", "--no-tls"}, foreign.account()...)...)
	p.mustAdmin("backup", "start", "theirs/loot", "--wait")

	// The operator follows docs/failures/leaked-key.md.
	p.stop(clusterMax)
	replaced := filepath.Join(t.TempDir(), "cairn.yaml")
	testkit.Must(t, os.WriteFile(replaced, []byte("root-access-key: NEWROOTKEY\nroot-secret-key: the-new-root-secret\n"), 0o600))
	p.args = append(p.args, "--config", replaced)
	p.launch()
	p.waitReady(startTimeout)
	if out := p.mustAdmin("user", "revoke", leaked.access, "--yes", "--config", replaced); !strings.Contains(out, "theirs") {
		t.Errorf("the revocation does not name the intruder's site:\n%s", out)
	}
	loot, _ := listKeys(t, foreign.store.client(), &s3.ListObjectsV2Input{Bucket: new("loot")})
	if code, out, why := p.admins("backup", "start", "--wait", "--config", replaced); code == 0 || !strings.Contains(why, "revoked") {
		t.Errorf("want no round for the intruder's site, got exit code %d: %s%s", code, out, why)
	}
	if now, _ := listKeys(t, foreign.store.client(), &s3.ListObjectsV2Input{Bucket: new("loot")}); !slices.Equal(now, loot) {
		t.Errorf("the intruder had %q, and now has %q", loot, now)
	}

	spare := prepare(t, offsiteFlags()...)
	code, _, why := spare.admins(own.restoreCommand(backupBucket, spare.flags()...)...)
	rounds := regexp.MustCompile(`[0-9a-f]{12}-\d+`).FindAllString(why, -1)
	if code == 0 || len(rounds) < 2 {
		t.Fatalf("a restore without --round exits with %d, want a refusal that names both rounds: %s", code, why)
	}
	spare.mustAdmin(own.restoreCommand(backupBucket, append(spare.flags(), "--round", rounds[1])...)...)
	spare.start()
	spare.mustAdmin("confirm", "--yes")
	e.same(spare, "after the restore")
	for _, store := range []*process{p, spare} {
		intruder := endpoint{store.host, leaked.access, leaked.secret}
		if _, err := intruder.client().ListBuckets(t.Context(), &s3.ListBucketsInput{}); err == nil {
			t.Errorf("the leaked credentials still work at %s", store.host)
		}
	}
}
