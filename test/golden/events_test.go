//go:build integration

package golden

import (
	"encoding/json"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/test/testkit/wait"
)

// TestReleasedEventPayloadsRemain records values as well as fields, because receivers compare names, IDs and versions.
func TestReleasedEventPayloadsRemain(t *testing.T) {
	t.Parallel()
	const when = 1_767_323_045_678 // 2026-01-02T03:04:05.678Z
	f := facts{}
	add := func(name string, payload []byte) {
		all, err := documents(string(payload))
		must(t, err)
		facts{}.walk(name+" .", all[0], func(path string, v any) {
			if kind := kindOf(v); kind != "object" && kind != "list" {
				text, err := json.Marshal(v)
				must(t, err)
				f.add(path, string(text))
			}
		})
	}
	addFormats := func(name string, e *notification.Event) {
		add("s3 "+name, e.Records("rule-1"))
		add("cloudevents "+name, e.CloudEvent("rule-1"))
		if e.Type.Bridged() {
			add("eventbridge "+name, e.EventBridge())
		}
	}
	for n := range math.MaxUint8 {
		e := notification.Event{
			Type: notification.Type(n), TimeMS: when, Region: "us-east-1", Bucket: "photos", Owner: "owner-1",
			Key: "2026/a b+ü.jpg", VersionID: "version-1", Size: 1024, ETag: "etag-1", Seq: 0xabc, N: 2,
			Principal: "principal-1", SourceIP: "192.0.2.1", RequestID: "request-1", HostID: "host-1",
			StorageClass: "GLACIER", RestoreExpiryMS: when + 86_400_000, AccessTier: "ARCHIVE_ACCESS",
			Replication: &metapb.ReplicationEvent{Rule: "replication-1", Destination: "arn:aws:s3:east::photos",
				Operation: "OBJECT_PUT", RequestMs: when - 1_000_000, Failure: "failure-1", ThresholdMinutes: 15},
		}
		if e.Type.String() == "" {
			continue
		}
		addFormats(e.Type.String(), &e)
		if e.Type.String() == "LifecycleExpiration:Delete" {
			e.VersionID, e.Principal, e.SourceIP = "", "", ""
			addFormats(e.Type.String()+" (no requester, no version)", &e)
		}
	}
	test := notification.TestMessage("photos", "request-1", "host-1", when)
	add("s3 TestEvent", test)
	add("cloudevents TestEvent", notification.CloudTestMessage("id-1", when, test))
	check(t, "events.txt", f)
}

// receiver is the other end of webhooks. It collects their headers and fields, by path and event.
type receiver struct {
	url string

	mu    sync.Mutex
	facts facts
}

func startReceiver(t *testing.T) *receiver {
	r := &receiver{facts: facts{}}
	s := httptest.NewServer(r)
	t.Cleanup(s.Close)
	r.url = s.URL
	return r
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	text, _ := io.ReadAll(req.Body) // an incomplete body is not JSON
	event := req.Header.Get("X-Cairn-Event")
	all, err := documents(string(text))
	if err != nil || len(all) != 1 || (req.URL.Path == "/rejects" && strings.Contains(string(text), `"key":"c"`)) {
		w.WriteHeader(http.StatusUnprocessableEntity)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	subject := req.URL.Path + " " + event
	r.facts.add(subject, req.Method, req.Header.Get("Content-Type"))
	for _, name := range facts(req.Header).subjects() {
		if strings.HasPrefix(name, "X-") || name == "Authorization" {
			r.facts.add(subject, name)
		}
	}
	facts{}.walk(subject+" .", all[0], func(path string, v any) { r.facts.add(path, kindOf(v)) })
}

// await returns the facts of some messages, such as "/s3 ObjectCreated:Put", as soon as they have all arrived.
func (r *receiver) await(messages ...string) (f facts) {
	wait.Met(patience, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		f = facts{}
		arrived := true
		for _, message := range messages {
			arrived = arrived && r.facts[message] != nil
			for subject, properties := range r.facts {
				if subject == message || strings.HasPrefix(subject, message+" .") {
					f.add(subject, properties...)
				}
			}
		}
		return arrived
	})
	return f
}
