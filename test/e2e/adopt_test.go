//go:build e2e

package e2e

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/config"
	"cairn/test/testkit/tier"
)

// signed counts the requests for a key that come with the signature of a secret; others are refused.
func signed(t *testing.T, secret, key string) (url string, n *atomic.Int64) {
	t.Helper()
	n = &atomic.Int64{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		mac := hmac.New(sha256.New, []byte(secret))
		io.WriteString(mac, req.Header.Get("X-Cairn-Timestamp")+"."+string(body))
		switch {
		case err != nil || req.Header.Get("X-Cairn-Signature") != "sha256="+hex.EncodeToString(mac.Sum(nil)):
			w.WriteHeader(http.StatusForbidden)
		case strings.Contains(string(body), `"`+key+`"`):
			n.Add(1)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL, n
}

// TestClusterFromOneProcess: a store of one process with one of everything is started as the first node of a cluster.
// Two more join; all is there at each of them, events are still signed, and metadata has come to lie on the three.
func TestClusterFromOneProcess(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	p := start(t, "--restore-time-max", "1ms")
	url, told := signed(t, "sesame", "after")
	p.addTarget("hook", destination{kind: "webhook", settings: []string{"url=" + url}, secrets: []string{"secret=sesame"}})
	bucket := newBucket(t, p.endpoint)
	_, err := p.client().PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{Bucket: &bucket, NotificationConfiguration: &types.NotificationConfiguration{
		QueueConfigurations: []types.QueueConfiguration{{Id: aws.String("all"), QueueArn: queueARN("hook"), Events: []types.Event{"s3:ObjectCreated:*"}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	e := fillStore(t, p)
	p.stop(startTimeout)

	keys, err := os.ReadFile(filepath.Join(p.data, config.CredentialsFile))
	if err != nil {
		t.Fatal(err)
	}
	c := &nodes{t: t, perZone: 1}
	for i, name := range []string{"a1", "b1", "c1"} {
		addr := freePorts(t, 1)[0]
		args := []string{"--restore-time-max", "1ms", "--node", name, "--zone", name[:1], "--cluster-listen", addr, "--cluster-advertise", addr}
		if i == 0 {
			p.args = append(args, "--cluster-init")
			p.start()
			c.all = append(c.all, p)
			continue
		}
		token := filepath.Join(t.TempDir(), "token")
		c.token(token)
		n := prepare(t, append(args, "--join-token", "@"+token)...)
		if err := os.MkdirAll(n.data, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(n.data, config.CredentialsFile), keys, 0o600); err != nil {
			t.Fatal(err)
		}
		n.start()
		c.all = append(c.all, n)
	}
	for end := time.Now().Add(clusterMax); ; time.Sleep(200 * time.Millisecond) {
		spread := true
		for _, g := range p.status().Groups {
			spread = spread && g.Voters == 3
		}
		if spread {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("the metadata does not spread: %+v", p.status().Groups)
		}
	}
	for _, n := range c.all {
		e.same(n, "at a node of the cluster")
	}
	if _, err := c.all[2].client().PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String("after"), Body: strings.NewReader("x")}); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(startTimeout); told.Load() == 0; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no signed event came: %s", p.events("status"))
		}
	}
}
