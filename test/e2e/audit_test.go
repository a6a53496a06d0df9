//go:build e2e

package e2e

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithymiddleware "github.com/aws/smithy-go/middleware"

	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// did is a request that was answered, as its client knows it.
type did struct{ name, key, code string }

// asker sends requests and keeps what each was answered, by its id.
type asker struct {
	mu       sync.Mutex
	answered map[string]did
	unsure   int
}

func (a *asker) note(m smithymiddleware.Metadata, name, key string, err error) {
	id, ok := middleware.GetRequestIDMetadata(m)
	if err != nil {
		id, ok = idOfError(err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if !ok || id == "" {
		a.unsure++
		return
	}
	a.answered[id] = did{name, key, code(err)}
}

// run asks for this and that until ctx ends, also for what is not there.
func (a *asker) run(ctx context.Context, c *s3.Client, bucket string, n int) {
	rng := rand.New(rand.NewPCG(uint64(n), 7))
	for i := 0; ctx.Err() == nil; i++ {
		key := fmt.Sprintf("w%d/%d", n, rng.IntN(20))
		one, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		switch rng.IntN(4) {
		case 0:
			out, err := c.PutObject(one, &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(key)})
			if out == nil {
				out = &s3.PutObjectOutput{}
			}
			a.note(out.ResultMetadata, "PutObject", key, err)
		case 1:
			out, err := c.DeleteObject(one, &s3.DeleteObjectInput{Bucket: &bucket, Key: &key})
			if out == nil {
				out = &s3.DeleteObjectOutput{}
			}
			a.note(out.ResultMetadata, "DeleteObject", key, err)
		default:
			out, err := c.GetObject(one, &s3.GetObjectInput{Bucket: &bucket, Key: &key})
			if out == nil {
				out = &s3.GetObjectOutput{}
			} else if out.Body != nil {
				io.Copy(io.Discard, out.Body)
				out.Body.Close()
			}
			a.note(out.ResultMetadata, "GetObject", key, err)
		}
		cancel()
		time.Sleep(time.Millisecond)
	}
}

func idOfError(err error) (string, bool) {
	type identified interface{ ServiceRequestID() string }
	for err != nil {
		if e, ok := err.(identified); ok {
			return e.ServiceRequestID(), true
		}
		u, ok := err.(interface{ Unwrap() error })
		if !ok {
			break
		}
		err = u.Unwrap()
	}
	return "", false
}

// trailRecord is what a record must say.
type trailRecord struct {
	EventID, EventName, RequestID, ErrorCode string
	RequestParameters                        struct{ BucketName, Key string }
}

// compare fails unless the records of a bucket are the client's own list: each answered request once, or again under
// the same id, and nothing else but what was not answered.
func (a *asker) compare(t *testing.T, bucket string, records []string) (why string) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	ids, strange := map[string]string{}, 0
	for _, text := range records {
		var r trailRecord
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if r.RequestParameters.BucketName != bucket || r.EventName == "CreateBucket" {
			continue
		}
		known := ids[r.RequestID]
		if known != "" && known != r.EventID {
			t.Errorf("request %s has two records, %s and %s", r.RequestID, known, r.EventID)
		}
		ids[r.RequestID] = r.EventID
		want, ok := a.answered[r.RequestID]
		switch {
		case !ok && known == "":
			strange++
		case ok && want != did{r.EventName, r.RequestParameters.Key, r.ErrorCode}:
			t.Errorf("recorded %s, the client knows %+v", text, want)
		}
	}
	if strange > a.unsure {
		t.Errorf("%d records are of requests that nobody knows; %d were not answered", strange, a.unsure)
	}
	missing := 0
	for id := range a.answered {
		if ids[id] == "" {
			missing++
		}
	}
	if missing > 0 {
		return fmt.Sprintf("%d of %d answered requests have no record", missing, len(a.answered))
	}
	t.Logf("%d answered requests, %d not answered, %d records", len(a.answered), a.unsure, len(records))
	return ""
}

// traffic runs clients while fn does something to the servers.
func (a *asker) traffic(t *testing.T, clients []*s3.Client, bucket string, fn func()) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for i := range 4 {
		all.Go(func() { a.run(ctx, clients[i%len(clients)], bucket, i) })
	}
	time.Sleep(300 * time.Millisecond)
	fn()
	time.Sleep(300 * time.Millisecond)
	stop()
	all.Wait()
}

// audit runs a command below "cairn audit".
func (p *process) audit(args ...string) string {
	p.t.Helper()
	code, out, errOut := p.cairn("audit", args...)
	if code != 0 {
		p.t.Fatalf("cairn audit %v: %d %s", args, code, errOut)
	}
	return out
}

// waitFor repeats fn until it reports no problem.
func waitFor(t *testing.T, limit time.Duration, fn func() string) {
	t.Helper()
	var why string
	if !wait.Poll(limit, 200*time.Millisecond, func() bool { why = fn(); return why == "" }) {
		t.Fatalf("after %s: %s", limit, why)
	}
}

// TestAudit: records equal the client's own list, although the server is killed and where they go is away for a while.
func TestAudit(t *testing.T) {
	t.Parallel()
	p := start(t)
	to := newReceiver(t)
	p.addTarget("hooks", destination{kind: "webhook", settings: []string{"url=http://" + to.addr + "/"}})
	bucket := newBucket(t, p.endpoint)
	p.audit("start", "--target", "hooks")
	a := &asker{answered: map[string]did{}}
	clients := []*s3.Client{p.once()}
	a.traffic(t, clients, bucket, func() { to.set(true) })
	a.traffic(t, clients, bucket, func() { p.kill() })
	p.start()
	a.traffic(t, clients, bucket, func() { p.kill() })
	p.start()
	to.set(false)
	a.traffic(t, clients, bucket, func() {})
	waitFor(t, time.Minute, func() string { return a.compare(t, bucket, to.taken()) })

	var id string
	for id = range a.answered {
		break
	}
	if out := p.audit("find", "--request", id, "--json"); !strings.Contains(out, id) {
		t.Errorf("find %s: %s", id, out)
	}
	if out := p.audit("status"); !strings.Contains(out, "target hooks") {
		t.Error(out)
	}
}

// TestClusterAudit: so they do when all nodes are killed at once, and they lie in a bucket as CloudTrail lays them out.
func TestClusterAudit(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	c := startNodes(t, 3, 1)
	p := c.all[0]
	logs := newBucket(t, p.endpoint)
	p.audit("start", "--bucket", logs, "--prefix", "trail/")
	a := &asker{answered: map[string]did{}}
	var clients []*s3.Client
	for _, n := range c.all {
		clients = append(clients, n.once())
	}
	a.traffic(t, clients, c.bucket, func() {
		var all sync.WaitGroup
		for _, n := range c.all {
			all.Go(n.kill)
		}
		all.Wait()
	})
	for _, n := range c.all {
		n.launch()
	}
	for _, n := range c.all {
		n.waitReady(clusterMax)
	}
	a.traffic(t, clients, c.bucket, func() {})
	p.audit("stop") // so that nobody waits for more
	waitFor(t, 2*time.Minute, func() string { return a.compare(t, c.bucket, trailOf(t, p.client(), logs)) })
}

// trailOf are the records in a bucket.
func trailOf(t *testing.T, c *s3.Client, bucket string) (records []string) {
	t.Helper()
	pages := s3.NewListObjectsV2Paginator(c, &s3.ListObjectsV2Input{Bucket: &bucket})
	for pages.HasMorePages() {
		page, err := pages.NextPage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range page.Contents {
			if !strings.HasPrefix(*o.Key, "trail/AWSLogs/") || !strings.HasSuffix(*o.Key, ".json.gz") {
				t.Errorf("key %s", *o.Key)
			}
			data, err := get(t.Context(), c, bucket, *o.Key)
			if err != nil {
				t.Fatal(err)
			}
			z, err := gzip.NewReader(bytes.NewReader(data))
			if err != nil {
				t.Fatal(err)
			}
			var in struct{ Records []json.RawMessage }
			if err := json.NewDecoder(z).Decode(&in); err != nil {
				t.Fatal(err)
			}
			for _, r := range in.Records {
				records = append(records, string(r))
			}
		}
	}
	return records
}

// TestAccessLogs: a bucket's requests come as lines into another one, whose policy lets the logging service in.
func TestAccessLogs(t *testing.T) {
	t.Parallel()
	p := start(t, "--access-log-every", "1s")
	aws := awsTool(t)
	bucket, logs := newBucket(t, p.endpoint), newBucket(t, p.endpoint)
	dir := t.TempDir()
	run := func(args ...string) string {
		t.Helper()
		return command(t, p.env(), dir, aws, append([]string{"--endpoint-url", p.url()}, args...)...)
	}
	status := filepath.Join(dir, "status.json")
	if err := os.WriteFile(status, []byte(`{"LoggingEnabled":{"TargetBucket":"`+logs+`","TargetPrefix":"log/"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	run("s3api", "put-bucket-policy", "--bucket", logs, "--policy",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"Service":"logging.s3.amazonaws.com"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::`+logs+`/log/*"}]}`)
	run("s3api", "put-bucket-logging", "--bucket", bucket, "--bucket-logging-status", "file://"+status)
	c := p.client()
	key := "a b\n\"c\""
	if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader("x")}); err != nil {
		t.Fatal(err)
	}
	waitFor(t, 30*time.Second, func() string {
		out, err := c.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &logs})
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range out.Contents {
			data, err := get(t.Context(), c, logs, *o.Key)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(data), " REST.PUT.OBJECT a%20b%0A%22c%22 ") {
				return ""
			}
		}
		return fmt.Sprintf("no line in %d objects", len(out.Contents))
	})
	// CloudTrail's clients find what was done, too.
	p.audit("start", "--file")
	run("s3api", "head-bucket", "--bucket", bucket)
	if out := run("cloudtrail", "lookup-events", "--lookup-attributes", "AttributeKey=ResourceName,AttributeValue="+bucket); !strings.Contains(out, "HeadBucket") {
		t.Error(out)
	}
}
