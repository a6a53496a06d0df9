package history_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/wait"
)

// bucketKind is the settings that decide how keys are restored.
type bucketKind struct{ history, versioning, suspended, lock bool }

// restoreFixture is a bucket in a store whose restores only advance in finish.
type restoreFixture struct {
	harness.Bucket
	bucketKind
	t       testing.TB
	ctx     context.Context
	fs      *memfs.Mem
	service keyService
	store   *objects.Store
}

func withBucket(t *testing.T, kind bucketKind, test func(*testing.T, *restoreFixture)) {
	bubble.Test(t, func(t *testing.T) { test(t, newRestoreFixture(t, kind)) })
}

// withBothMethods runs a test with a bucket that is restored by moving rows, and with one that needs copies.
func withBothMethods(t *testing.T, test func(*testing.T, *restoreFixture)) {
	t.Run("history", func(t *testing.T) { withBucket(t, bucketKind{history: true}, test) })
	t.Run("versioning", func(t *testing.T) { withBucket(t, bucketKind{versioning: true}, test) })
}

func newRestoreFixture(t testing.TB, kind bucketKind) *restoreFixture {
	f := &restoreFixture{Name: "photos", bucketKind: kind, t: t, ctx: t.Context(), fs: memfs.New()}
	f.open()
	t.Cleanup(func() { f.Core.Close() })
	f.must(f.store.CreateBucket(f.ctx, harness.Account, f.Name, objects.BucketOptions{Region: "us-east-1", Encrypted: harness.Encrypted(), ObjectLock: kind.lock}))
	if kind.versioning {
		f.must(f.store.PutBucketVersioning(f.ctx, harness.Account, f.Name, true))
	}
	if kind.history {
		f.must(f.store.SetHistory(f.ctx, f.Name, 30))
	}
	return f
}

func (f *restoreFixture) open() {
	c, err := harness.Open(context.Background(), harness.Options{
		FS: f.fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Tune: func(t *core.Tuning) { t.OpenKeyService = f.service.open },
	})
	f.must(err)
	f.Core, f.store = c, c.Objects
}

func (f *restoreFixture) must(err error) {
	f.t.Helper()
	testkit.Must(f.t, err)
}

// moment returns a request for a time between the earlier and the later changes.
func (f *restoreFixture) moment() status.RestoreRequest {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return status.RestoreRequest{Bucket: f.Name, At: time.Now()}
}

func (f *restoreFixture) put(content string, keys ...string) {
	f.t.Helper()
	var group errgroup.Group
	group.SetLimit(64)
	for _, key := range keys {
		group.Go(func() error { return f.Put(f.ctx, key, []byte(content+key)) })
	}
	f.must(group.Wait())
}

func (f *restoreFixture) putWith(in objects.PutInput) string {
	f.t.Helper()
	in.Bucket, in.Body = f.Name, harness.NewBody(testkit.Content(uint64(time.Now().UnixNano()), 3000))
	out, err := f.store.PutObject(f.ctx, harness.Account, &in)
	f.must(err)
	return out.VersionID
}

func (f *restoreFixture) putMultipart(key storage.Key) {
	up, err := f.store.CreateUpload(f.ctx, harness.Account, &objects.CreateUploadInput{Bucket: f.Name, Key: key})
	f.must(err)
	in := &objects.CompleteInput{Bucket: f.Name, Key: key, UploadID: up.ID}
	for i, size := range []int{storage.PartBytesMin, 7} {
		part := &objects.UploadPartInput{Bucket: f.Name, Key: key, UploadID: up.ID, Number: 2*i + 1, Body: harness.NewBody(testkit.Content(1, size))}
		out, err := f.store.UploadPart(f.ctx, harness.Account, part)
		f.must(err)
		in.Parts = append(in.Parts, objects.CompletePart{Number: part.Number, ETag: out.ETag})
	}
	_, err = f.store.CompleteUpload(f.ctx, harness.Account, in)
	f.must(err)
}

func numberedKeys(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("%s%06d", prefix, i))
	}
	return keys
}

// contents returns what clients see of each object.
func (f *restoreFixture) contents() map[string]string {
	f.t.Helper()
	keys, err := f.List(f.ctx)
	f.must(err)
	out := map[string]string{}
	for _, key := range keys {
		data, err := f.Get(f.ctx, key)
		f.must(err)
		o := f.head(key)
		out[key] = fmt.Sprintf("%.8x %s %d %v %v %v", sha256.Sum256(data), o.ETag, o.Parts, o.Checksums, o.Attributes.GetUser(), o.Attributes.GetTags())
	}
	return out
}

func (f *restoreFixture) head(key string) *objects.Object {
	f.t.Helper()
	o, err := f.store.HeadObject(f.ctx, harness.Account, &objects.GetInput{Bucket: f.Name, Key: storage.Key(key)})
	f.must(err)
	return o
}

func (f *restoreFixture) wantContents(want map[string]string) {
	f.t.Helper()
	if got := f.contents(); !maps.Equal(got, want) {
		f.t.Fatalf("the bucket contains\n%.2000s\nwant\n%.2000s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (f *restoreFixture) plan(q status.RestoreRequest) *status.RestorePlan {
	f.t.Helper()
	plan, err := f.Core.Restores.Plan(f.ctx, q, nil)
	f.must(err)
	return plan
}

func (f *restoreFixture) start(q status.RestoreRequest) *status.RestoreJob {
	f.t.Helper()
	job, err := f.Core.Restores.Start(f.ctx, harness.Account, q)
	f.must(err)
	return job
}

// finish runs the restore to its end.
func (f *restoreFixture) finish() (job *status.RestoreJob) {
	f.t.Helper()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	wg.Go(func() { f.Core.Restores.Run(ctx) })
	ended := wait.Poll(5*time.Minute, 10*time.Millisecond, func() bool {
		var err error
		job, err = f.Core.Restores.Job(f.ctx, f.Name)
		return err == nil && job.State != status.RestoreRunning
	})
	if !ended {
		f.t.Fatalf("the restore does not end: %+v", job)
	}
	return job
}

// restore checks that a restore does what its plan says.
func (f *restoreFixture) restore(q status.RestoreRequest) *status.RestoreJob {
	f.t.Helper()
	plan := f.plan(q)
	f.start(plan.RestoreRequest)
	job := f.finish()
	if job.State != status.RestoreDone || job.RestoreCounts != plan.RestoreCounts || fmt.Sprint(job.Notes) != fmt.Sprint(plan.Notes) {
		f.t.Fatalf("the result is\n%+v\nbut the plan was\n%+v", job, plan)
	}
	return job
}

// wantNotes takes all notes, each like "kind[key key]".
func (f *restoreFixture) wantNotes(notes []status.RestoreNote, want ...string) {
	f.t.Helper()
	var got []string
	for _, n := range notes {
		got = append(got, fmt.Sprintf("%s%v", n.Kind, n.Examples))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("the notes are %v, want %v\n%+v", got, want, notes)
	}
}
