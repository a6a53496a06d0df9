package cli

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit"
)

// trace calls fn for each event until it returns false.
func (s *liveStore) trace(t *testing.T, filter status.TraceFilter, fn func(status.TraceEvent) bool) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	server := &admin.Client{Base: "http://" + s.admin, AccessKey: s.root.Keys.AccessKey, SecretKey: s.root.Keys.SecretKey}
	err := admin.Trace.Call(ctx, server, filter, func(e status.TraceEvent) error {
		if !fn(e) {
			stop()
		}
		return ctx.Err()
	})
	if ctx.Err() != context.Canceled {
		t.Errorf("%+v: got %v, want more events", filter, err)
	}
}

func TestTraceAcceptsOnlyOperationsThatExist(t *testing.T) {
	store, s := startLiveStore(t), newSession(t)
	for action, want := range map[string]string{"GetObjekt": "did you mean GetObject?", "s3:ListBucket": "not an action of a policy", "iam:GetObject": "no operation"} {
		s.want(ExitFailed, "trace --timeout 1m -d "+store.dir+" --action "+action, want)
	}
	for _, action := range []string{"s3:listobjectsv2", "iam:CreateUser", "Decrypt", "PutBucketInventoryConfiguration"} {
		store.trace(t, status.TraceFilter{Action: action}, func(status.TraceEvent) bool { return false })
	}
}

func TestTraceOfAPrefixIncludesCopiesAndBatches(t *testing.T) {
	store := startLiveStore(t)
	store.send(t, client.Request{Method: "PUT"})
	store.send(t, client.Request{Method: "PUT", Key: "k"})
	missing := []string{"CopyObject", "DeleteObjects"}
	store.trace(t, status.TraceFilter{Bucket: "photos", Prefix: "k"}, func(e status.TraceEvent) bool {
		if e.Watching {
			store.send(t, client.Request{Method: "PUT", Key: "copy", Header: http.Header{"X-Amz-Copy-Source": {"photos/k"}}})
			store.send(t, client.Request{Method: "POST", Query: "delete", Body: []byte("<Delete><Object><Key>a</Key></Object><Object><Key>k</Key></Object></Delete>")})
		} else if e.Request != nil {
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == e.Request.Operation })
		}
		return len(missing) > 0
	})
}

func TestTraceNotesABucketThatDoesNotExist(t *testing.T) {
	store := startLiveStore(t)
	notes := func() string {
		var stderr strings.Builder
		store.trace(t, status.TraceFilter{Bucket: "photos"}, func(e status.TraceEvent) bool {
			testkit.Must(t, (&traceCmd{JSON: true}).print(Deps{Stdout: io.Discard, Stderr: &stderr}, e, true))
			return !e.Watching
		})
		return stderr.String()
	}
	if got := notes(); !strings.Contains(got, `bucket "photos" does not exist`) {
		t.Errorf("got %q, want a note about the bucket", got)
	}
	store.send(t, client.Request{Method: "PUT"})
	if got := notes(); got != "" {
		t.Errorf("got %q for a bucket that exists, want no note", got)
	}
}
