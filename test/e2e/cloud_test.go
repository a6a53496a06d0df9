//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/s3api/auth/sigv4"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/wait"
)

// The buckets at the provider.
const backupBucket, coldBucket = "acme-backup", "acme-cold"

// offsiteFlags are those of a store with a provider. The mover's pauses are in proportion to the day of the rules.
func offsiteFlags() []string {
	return []string{"--lifecycle-day", "10s", "--restore-time-max", "1ms", "--console-listen", "off"}
}

// cloud is an account at a provider: a profile in front of a cairn process.
type cloud struct {
	*provider.Server
	t     *testing.T
	store *process
	url   string
	dir   string // has the files with the secret key and the passphrase
}

func startCloud(t *testing.T, profile provider.Profile) *cloud {
	t.Helper()
	c := &cloud{t: t, store: start(t, "--console-listen", "off", "--restore-time-max", "2s"), dir: t.TempDir()}
	c.Server = provider.New(profile, sigv4.Keys{AccessKey: c.store.access, SecretKey: c.store.secret})
	front := httptest.NewServer(c.Handler(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.store.host})))
	t.Cleanup(front.Close)
	c.url = front.URL
	testkit.Must(t, os.WriteFile(filepath.Join(c.dir, "secret"), []byte(c.store.secret), 0o600))
	return c
}

func (c *cloud) account() []string {
	return []string{"--endpoint", c.url, "--access-key", c.store.access, "--secret-key-file", filepath.Join(c.dir, "secret")}
}

func (c *cloud) passphraseFile(bucket string) string {
	return filepath.Join(c.dir, bucket+".passphrase")
}

// register makes it the site "cloud" of a store.
func (c *cloud) register(p *process) {
	c.t.Helper()
	p.mustAdmin(append([]string{"site", "add", "cloud", "--kind", "s3", "--no-tls"}, c.account()...)...)
}

// attach runs the command that first uses a bucket, and keeps the passphrase that it prints.
func (c *cloud) attach(p *process, bucket string, args ...string) {
	c.t.Helper()
	out := p.mustAdmin(append(args, "--json")...)
	_, rest, found := strings.Cut(out, `"passphrase":`)
	var passphrase string
	if err := json.NewDecoder(strings.NewReader(rest)).Decode(&passphrase); err != nil || !found {
		c.t.Fatalf("want a passphrase in the output of cairn %s: %s", strings.Join(args, " "), out)
	}
	testkit.Must(c.t, os.WriteFile(c.passphraseFile(bucket), []byte(passphrase), 0o600))
}

// restoreCommand returns the arguments of cairn that restore a bucket.
func (c *cloud) restoreCommand(bucket string, extra ...string) []string {
	return slices.Concat([]string{"restore", "store", "s3://" + bucket, "--passphrase", "@" + c.passphraseFile(bucket)}, c.account(), extra)
}

// restore returns a new machine with two drives and the last round of a bucket. Its server has not started.
func (c *cloud) restore(bucket string) *process {
	c.t.Helper()
	p := prepare(c.t, append(offsiteFlags(), "--drive", "path="+c.t.TempDir(), "--drive", "path="+c.t.TempDir())...)
	c.t.Log(p.mustAdmin(c.restoreCommand(bucket, p.flags()...)...))
	return p
}

// packs returns the paths of the data files in a bucket, as a request has them.
func (c *cloud) packs(bucket string) (paths []string) {
	c.t.Helper()
	keys, _ := listKeys(c.t, c.store.client(), &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: new("data/")})
	for _, key := range keys {
		paths = append(paths, "/"+bucket+"/"+key)
	}
	return paths
}

// stall leaves the selected requests without a response until release is called. arrived reports the first one.
func (c *cloud) stall(selects func(*http.Request) bool) (arrived <-chan struct{}, release func()) {
	first, released := make(chan struct{}, 1), make(chan struct{})
	c.SetFault(func(r *http.Request) *provider.Refusal {
		if !selects(r) {
			return nil
		}
		select {
		case first <- struct{}{}:
		default:
		}
		select {
		case <-released:
		case <-c.t.Context().Done():
		}
		return nil
	})
	return first, func() {
		c.SetFault(nil)
		close(released)
	}
}

// disconnect refuses all further requests.
func (c *cloud) disconnect() {
	c.SetFault(func(*http.Request) *provider.Refusal {
		return &provider.Refusal{Status: http.StatusForbidden, Code: "AccessDenied"}
	})
}

// mustAdmin is admins for a command that has to succeed.
func (p *process) mustAdmin(args ...string) string {
	p.t.Helper()
	code, out, why := p.admins(args...)
	if code != 0 {
		p.t.Fatalf("cairn %s: exit %d: %s%s", strings.Join(args, " "), code, out, why)
	}
	return out
}

// offsiteBytes returns the size of the data that is only at a provider, in one bucket or in all.
func (p *process) offsiteBytes(bucket ...string) (sum int64) {
	p.t.Helper()
	for line := range strings.Lines(p.mustAdmin(append([]string{"usage", "--json"}, bucket...)...)) {
		var row struct{ Total status.UsageTotal }
		testkit.Must(p.t, json.Unmarshal([]byte(line), &row))
		for _, class := range row.Total.Classes {
			sum += class.OffsiteBytes
		}
	}
	return sum
}

// awaitOffsiteBytes waits until objects of this size are remote. Their encryption adds a thousandth.
func (p *process) awaitOffsiteBytes(want int64) {
	p.t.Helper()
	var got int64
	reached := func() bool {
		got = p.offsiteBytes()
		return got >= want && got <= want+want/500
	}
	if !wait.Poll(clusterMax, 500*time.Millisecond, reached) {
		_, text, _ := p.cairn("status")
		p.t.Fatalf("%d bytes are only at the provider, want %d:\n%s", got, want, text)
	}
}

// awaitRound waits for a round that begins after this call, even if the present one has failed.
func (p *process) awaitRound() {
	p.t.Helper()
	wait.NoError(p.t, clusterMax, func() error {
		if code, out, why := p.admins("backup", "start", "--wait"); code != 0 {
			return fmt.Errorf("cairn backup start: exit %d: %s%s", code, out, why)
		}
		return nil
	})
}

// destroy kills a server, and deletes its data directory.
func (p *process) destroy() {
	p.t.Helper()
	p.kill()
	testkit.Must(p.t, os.RemoveAll(p.data))
}
