//go:build e2e && long

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing/iotest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
	"cairn/test/testkit/wait"
)

// Prefixes in the soak's bucket.
const (
	keptPrefix     = "kept/"     // versions move to a colder class, and never expire
	expiringPrefix = "expiring/" // noncurrent versions expire
	canceledPrefix = "canceled/" // no upload is completed
)

type versionID struct{ key, version string }

// acknowledgment is a version that a client has written.
type acknowledgment struct {
	sum   string // of its body; "" for a delete marker
	began time.Time
}

func (x *soak) acknowledge(id versionID, body []byte, began time.Time) {
	a := acknowledgment{began: began}
	if body != nil {
		a.sum = sumBytes(body)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, repeated := x.versions[id]; repeated || id.version == "" {
		x.t.Errorf("a write of %s returns the version %q, want a new one", id.key, id.version)
	}
	x.versions[id] = a
}

// startClients starts all clients. The pauses keep the whole test below half a core.
//
// Only the SDK's small writes go through nodes that are killed. Data that another client leaves behind is therefore a
// leak, and not the result of a crash.
func (x *soak) startClients() (stop func()) {
	var clients []func(context.Context)
	add := func(pause time.Duration, do func(*rand.Rand)) {
		rnd := rand.New(rand.NewPCG(x.rnd.Uint64(), 0))
		clients = append(clients, func(ctx context.Context) { repeat(ctx, pause, func() { do(rnd) }) })
	}
	for id := range writers {
		add(time.Second, func(rnd *rand.Rand) { x.writeOrRead(id, rnd) })
	}
	add(15*time.Second, x.cancelUploads)
	add(time.Minute, x.copyWithAWSCLI)
	add(time.Minute, x.backUpWithRestic)
	return inBackground(clients...)
}

func (x *soak) stableNode(rnd *rand.Rand) *member { return x.stable[rnd.IntN(len(x.stable))] }

// clientOf returns a client without retries. It is shared, because each new one would leave idle connections.
func (x *soak) clientOf(m *member) *s3.Client { return x.gates[slices.Index(x.all, m)].client }

// soakKey returns a key of a writer. Only the first writer's versions are kept, to limit the size of the store.
func soakKey(writer int, rnd *rand.Rand) string {
	if writer == 0 {
		return keptPrefix + keyOf(writer, rnd.IntN(keysEach))
	}
	return expiringPrefix + keyOf(writer, rnd.IntN(keysEach))
}

// writeOrRead sends one write or read to any node, without retries, and checks the response.
func (x *soak) writeOrRead(writer int, rnd *rand.Rand) {
	g, n := x.any(rnd), rnd.IntN(10)
	if n >= 5 {
		key := soakKey(rnd.IntN(writers), rnd)
		x.checkError(x.ledger.Read(key, g.name, func() ([]byte, error) { return x.get(g.client, key) }))
		return
	}
	key, began := soakKey(writer, rnd), time.Now()
	x.ledger.Write(key, n == 0, g.name, func(body []byte) error {
		version, err := x.write(g.client, key, body, rnd)
		if x.checkError(err); err == nil {
			x.acknowledge(versionID{key, version}, body, began)
		}
		return err
	})
}

// checkError accepts a lost connection, a timeout and 503. A busy machine can cause them even without a fault.
func (x *soak) checkError(err error) {
	var response *awshttp.ResponseError
	if errors.As(err, &response) && response.HTTPStatusCode() >= 300 && response.HTTPStatusCode() != http.StatusServiceUnavailable {
		x.t.Errorf("after %v, want success or 503 for a valid request: %v", time.Since(x.began).Round(time.Second), err)
	}
}

// cancelUploads breaks off a PUT and a part. It aborts the multipart upload, or leaves that to the lifecycle rule.
func (x *soak) cancelUploads(rnd *rand.Rand) {
	ctx, cancel := context.WithTimeout(context.Background(), requestIn)
	defer cancel()
	c, key := x.clientOf(x.stableNode(rnd)), fmt.Sprint(canceledPrefix, rnd.Uint64())
	const size = 5 << 20
	half := func() io.Reader {
		return io.MultiReader(noise(rnd.Uint64(), size/2), iotest.ErrReader(context.Canceled))
	}
	_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: &x.bucket, Key: &key, Body: half(), ContentLength: aws.Int64(size)}, unsignedPayload)
	x.checkError(err)
	upload, err := c.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &x.bucket, Key: &key})
	if x.checkError(err); err != nil {
		return
	}
	for i, body := range []io.Reader{noise(rnd.Uint64(), size), half()} {
		_, err = c.UploadPart(ctx, &s3.UploadPartInput{Bucket: &x.bucket, Key: &key, UploadId: upload.UploadId,
			PartNumber: aws.Int32(int32(i + 1)), Body: body, ContentLength: aws.Int64(size)}, unsignedPayload)
		x.checkError(err)
	}
	if rnd.IntN(2) == 0 {
		_, err = c.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: &x.bucket, Key: &key, UploadId: upload.UploadId})
		x.checkError(err)
	}
}

// despiteFaults repeats a client's work until it succeeds. The clients retry requests themselves, so a failure is an
// error of the test unless it overlaps a fault, or is one that checkError accepts.
func (x *soak) despiteFaults(work func() error) (ok bool) {
	// An upload that stalls for uploadDays is aborted by the lifecycle rule.
	stalled := regexp.MustCompile(`ServiceUnavailable|service is unable|SlowDown|reduce your request rate|(?i:timeout)|NoSuchUpload`)
	var err error
	wait.Poll(3*changeMax, 5*time.Second, func() bool {
		before := x.disruptions.Load()
		if err = work(); err == nil || before%2 == 0 && before == x.disruptions.Load() && !stalled.MatchString(err.Error()) {
			return true
		}
		x.note("retrying: %.300v", err)
		return false
	})
	if err != nil {
		x.t.Errorf("after %v, want success without a fault: %v", time.Since(x.began).Round(time.Second), err)
	}
	return err == nil
}

// runClient runs aws-cli or restic against a node, and returns its output. Unlike command, it does not end the test.
func (x *soak) runClient(m *member, name string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(x.t.Context(), changeMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = x.work, &stderr
	cmd.Env = append(m.env(), "RESTIC_PASSWORD=test", "RESTIC_REPOSITORY=s3:"+m.url()+"/restic", "RESTIC_CACHE_DIR="+filepath.Join(x.work, "cache"))
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s through %s: %w: %s%s", name, strings.Join(args, " "), m.name, err, &stderr, out)
	}
	return out, nil
}

// copyWithAWSCLI uploads a file in parts, downloads it, and deletes it.
func (x *soak) copyWithAWSCLI(rnd *rand.Rand) {
	key, body, began := fmt.Sprint(expiringPrefix, "aws/", rnd.Uint64()), noiseBytes(rnd.Uint64(), 9<<20), time.Now()
	if err := os.WriteFile(filepath.Join(x.work, "upload"), body, 0o644); err != nil {
		x.t.Error(err)
		return
	}
	var out []byte
	run := func(args ...string) bool {
		return x.despiteFaults(func() (err error) {
			m := x.stableNode(rnd)
			out, err = x.runClient(m, x.awsCLI, append([]string{"--endpoint-url", m.url()}, args...)...)
			return err
		})
	}
	acknowledge := func(body []byte) {
		var response struct{ VersionID string }
		if err := json.Unmarshal(out, &response); err != nil {
			x.t.Errorf("aws-cli prints %q, want JSON: %v", out, err)
		}
		x.acknowledge(versionID{key, response.VersionID}, body, began)
	}
	if !run("s3", "cp", "--no-progress", "upload", "s3://"+x.bucket+"/"+key) || !run("s3api", "get-object", "--bucket", x.bucket, "--key", key, "download") {
		return
	}
	if got, err := os.ReadFile(filepath.Join(x.work, "download")); err != nil || !bytes.Equal(got, body) {
		x.t.Errorf("aws-cli downloads %d bytes of %s (%v), want the %d that it has uploaded", len(got), key, err, len(body))
	}
	acknowledge(body)
	if run("s3api", "delete-object", "--bucket", x.bucket, "--key", key) {
		acknowledge(nil)
	}
}

func (x *soak) initRestic() {
	x.t.Helper()
	writeTree(x.t, filepath.Join(x.work, "tree"))
	_, err := x.runClient(x.stable[0], x.restic, "init")
	testkit.Must(x.t, err)
}

// backUpWithRestic changes a file, makes a snapshot, and prunes old ones.
func (x *soak) backUpWithRestic(rnd *rand.Rand) {
	if err := os.WriteFile(filepath.Join(x.work, "tree", "changing"), noiseBytes(rnd.Uint64(), 4<<20), 0o644); err != nil {
		x.t.Error(err)
		return
	}
	x.despiteFaults(func() error {
		return x.runRestic(x.stableNode(rnd), "backup tree", "forget --keep-last 3 --prune")
	})
}

// runRestic runs commands of restic, after it has removed the locks that a fault may have left.
func (x *soak) runRestic(m *member, commands ...string) error {
	for _, line := range append([]string{"unlock --remove-all"}, commands...) {
		if _, err := x.runClient(m, x.restic, strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

func (x *soak) checkRestic() {
	x.t.Helper()
	if err := x.runRestic(x.victim(), "check --read-data", "restore latest --no-cache --target restored"); err != nil {
		x.t.Errorf("want an intact repository: %v", err)
		return
	}
	sameTree(x.t, filepath.Join(x.work, "tree"), filepath.Join(x.work, "restored", "tree"))
	x.note("restic check --read-data has passed")
}

// Kinds of events.
const (
	eventCreated = "created" // a version or a delete marker
	eventExpired = "LifecycleExpiration:Delete"
	eventMoved   = "LifecycleTransition"
)

// receivedEvents returns the times of the webhook's events, by kind and version.
func (x *soak) receivedEvents() map[string]map[versionID]time.Time {
	x.t.Helper()
	events := map[string]map[versionID]time.Time{eventCreated: {}, eventExpired: {}, eventMoved: {}}
	for _, r := range records(x.t, x.hook.taken(), x.bucket) {
		kind := r.EventName
		if strings.HasPrefix(kind, "ObjectCreated:") || kind == "ObjectRemoved:DeleteMarkerCreated" {
			kind = eventCreated
		}
		at, err := time.Parse(time.RFC3339, r.EventTime)
		if err != nil || events[kind] == nil {
			x.t.Fatalf("got the event %+v, want only writes and actions of the lifecycle rules", r)
		}
		events[kind][versionID{r.key(x.t), r.S3.Object.VersionID}] = at
	}
	return events
}

// listVersions returns all versions and delete markers, and an error if the lifecycle rules have work left.
func (x *soak) listVersions() (map[versionID]bool, error) {
	c, listed := x.clientOf(x.victims[0]), map[versionID]bool{}
	var due error
	add := func(key, version *string, latest *bool) {
		if listed[versionID{*key, *version}] = true; strings.HasPrefix(*key, expiringPrefix) && !*latest {
			due = fmt.Errorf("%s has the noncurrent version %s, want it to expire", *key, *version)
		}
	}
	for pages := s3.NewListObjectVersionsPaginator(c, &s3.ListObjectVersionsInput{Bucket: &x.bucket}); pages.HasMorePages(); {
		page, err := pages.NextPage(x.t.Context())
		if err != nil {
			return nil, err
		}
		for _, v := range page.Versions {
			add(v.Key, v.VersionId, v.IsLatest)
		}
		for _, m := range page.DeleteMarkers {
			add(m.Key, m.VersionId, m.IsLatest)
		}
	}
	uploads, err := c.ListMultipartUploads(x.t.Context(), &s3.ListMultipartUploadsInput{Bucket: &x.bucket})
	if err == nil && len(uploads.Uploads) > 0 {
		err = fmt.Errorf("%d uploads are open, want the lifecycle rule to abort them", len(uploads.Uploads))
	}
	return listed, errors.Join(due, err)
}

// compareVersions returns the differences between acknowledgments, the listing and events.
func (x *soak) compareVersions(listed map[versionID]bool, events map[string]map[versionID]time.Time) (errs []error) {
	known := map[versionID]bool{} // writes without a response count if they have left any trace
	for id := range x.versions {
		known[id] = true
	}
	for id := range listed {
		known[id] = true
	}
	for _, ofKind := range events {
		for id := range ofKind {
			known[id] = true
		}
	}
	for id := range known {
		_, created := events[eventCreated][id]
		expiredAt, expired := events[eventExpired][id]
		a, acknowledged := x.versions[id]
		problem := ""
		switch {
		case strings.HasPrefix(id.key, canceledPrefix):
			problem = "want no version of a canceled upload"
		case !created:
			problem = "want an event for its creation"
		case listed[id] == expired:
			problem = "want it either listed or expired"
		case expired && !strings.HasPrefix(id.key, expiringPrefix):
			problem = "want it kept, because no rule expires it"
		case expired && expiredAt.Sub(a.began) < noncurrentDays*soakDay:
			problem = fmt.Sprintf("want it kept for %v, not %v", noncurrentDays*soakDay, expiredAt.Sub(a.began))
		default:
			continue
		}
		errs = append(errs, fmt.Errorf("%v (acknowledged: %t, listed: %t, expired: %t): %s", id, acknowledged, listed[id], expired, problem))
	}
	return errs
}

// checkVersionsAndEvents expects each version to have its event, and to be readable unless a rule has expired it.
func (x *soak) checkVersionsAndEvents() {
	x.t.Helper()
	var listed map[versionID]bool
	var events map[string]map[versionID]time.Time
	var errs []error
	if !wait.Poll(changeMax, 2*time.Second, func() bool {
		var err error
		if listed, err = x.listVersions(); err != nil {
			errs = []error{err}
			return false
		}
		events = x.receivedEvents()
		errs = x.compareVersions(listed, events)
		return len(errs) == 0
	}) {
		x.t.Errorf("%d problems with versions and events after %v:\n%v\n%s", len(errs), changeMax, errors.Join(errs[:min(len(errs), 20)]...), x.all[0].events("status"))
	}
	clients, read := make([]*s3.Client, len(x.all)), 0
	for i, m := range x.all {
		clients[i] = m.client()
	}
	for id, a := range x.versions {
		if !listed[id] || a.sum == "" {
			continue
		}
		read++
		if got, err := getVersion(x.t.Context(), clients[read%len(clients)], x.bucket, id.key, &id.version); err != nil || sumBytes(got) != a.sum {
			x.t.Errorf("%v has %d bytes with the SHA-256 %s (%v), want %s", id, len(got), sumBytes(got), err, a.sum)
		}
	}
	expired, moved := len(events[eventExpired]), len(events[eventMoved])
	x.note("%d versions acknowledged, %d created, %d expired, %d moved, %d read", len(x.versions), len(events[eventCreated]), expired, moved, read)
	if read == 0 || expired == 0 || moved == 0 {
		x.t.Error("want some versions to be read, expired and moved")
	}
}
