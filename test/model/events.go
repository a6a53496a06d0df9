package model

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events/target"
)

// recordedTarget is the event target whose events are checked. No operation removes it or replays its events.
const recordedTarget = "recorded"

// objectEvent is an event that a target has received, or must receive.
type objectEvent struct {
	bucket, key, name string
	VersionID         string
	Size              int
	Sequencer, ETag   string
	at                time.Time
	class             string // after a transition
}

// eventSink is an event target that records what it accepts. It is safe for concurrent use.
type eventSink struct {
	mu     sync.Mutex
	sends  int
	events []objectEvent
}

func (s *site) openEventTarget(t *metapb.SysTarget) (target.Target, error) {
	if t.Name == recordedTarget {
		return &s.sink, nil
	}
	return &eventSink{}, nil
}

// Send fails in the middle of every fourth batch, unless that tests a new rule.
func (k *eventSink) Send(_ context.Context, batch []target.Message) (accepted int, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sends++; k.sends%4 == 0 && batch[0].Key != "" {
		batch, err = batch[:len(batch)/2], errors.New("the target is busy")
	}
	for _, m := range batch {
		var body struct {
			Records []struct {
				EventTime time.Time
				S3        struct {
					Object struct {
						objectEvent
						Key string
					}
				}
				LifecycleEventData struct {
					TransitionEventData struct{ DestinationStorageClass string }
				}
			}
		}
		_ = json.Unmarshal(m.Body, &body) // tests and alarms have no records
		for _, record := range body.Records {
			e := record.S3.Object.objectEvent
			e.key, _ = url.QueryUnescape(record.S3.Object.Key) // an invalid key matches no change
			e.bucket, e.name, e.at = m.Bucket, m.Event, record.EventTime
			e.class = record.LifecycleEventData.TransitionEventData.DestinationStorageClass
			k.events = append(k.events, e)
		}
	}
	return len(batch), err
}

func (*eventSink) Check(context.Context) error { return nil }
func (*eventSink) Close() error                { return nil }

func (k *eventSink) received(bucket string) []objectEvent {
	k.mu.Lock()
	defer k.mu.Unlock()
	return filter(k.events, func(e objectEvent) bool { return e.bucket == bucket })
}

// subscription is the events that a bucket owes to recordedTarget.
type subscription struct {
	since    time.Time
	expected []objectEvent // in the order of their changes
}

// subscribe sends the events of a bucket to recordedTarget. A secondary would lack that target.
func subscribe(c *call) error {
	if len(c.sites) > 1 || c.site.subscriptions[c.Bucket] != nil {
		return errSkip
	}
	err := c.sendEventsTo(recordedTarget)
	if err == nil {
		c.site.subscriptions[c.Bucket] = &subscription{since: c.stepBegan}
	}
	return err
}

// expectEvent records an acknowledged change. The delete of a null version has no event if there was nothing to delete.
func (s *site) expectEvent(name string, v *version) {
	if sub := s.subscriptions[v.bucket]; sub != nil && (v.id != nullID || strings.HasPrefix(name, objectCreated)) {
		sub.expected = append(sub.expected, objectEvent{bucket: v.bucket, key: v.key, name: name, VersionID: v.id, Size: v.size})
	}
}

const objectCreated = "ObjectCreated:"

// eventName returns the event of a request that creates a version.
func (r request) eventName() string {
	switch {
	case r.method == http.MethodDelete:
		return "ObjectRemoved:DeleteMarkerCreated"
	case r.form.signature == signedPolicy:
		return objectCreated + "Post"
	case r.method == http.MethodPost:
		return objectCreated + "CompleteMultipartUpload"
	case r.header["X-Amz-Copy-Source"] != "":
		return objectCreated + "Copy"
	}
	return objectCreated + "Put"
}

func (e objectEvent) matches(got objectEvent) bool {
	return e.key == got.key && e.name == got.name && (e.VersionID == got.VersionID || e.VersionID == nullID) &&
		(e.Size == got.Size || !strings.HasPrefix(e.name, objectCreated))
}

// checkEvents requires an event for every acknowledged change, in order for each key, and none for a rejected write.
func (s *site) checkEvents() {
	w := s.world
	for _, bucket := range sortedKeys(s.subscriptions) {
		sub := s.subscriptions[bucket]
		rules, _ := s.send(request{method: http.MethodGet, bucket: bucket, query: query("notification", "")}) // a deleted bucket has none
		if !w.excused(WrongEvent, "the rule was replaced", !bytes.Contains(rules.body, []byte(recordedTarget))) &&
			!w.excused(WrongEvent, "the site has gone back in time", !s.keepsWritesSince(sub.since)) {
			s.require(WrongEvent, func() error { return sub.compare(s.sink.received(bucket), w.ref) })
		}
	}
}

func (sub *subscription) compare(got []objectEvent, r *reference) error {
	previous := map[string]int{} // by key: an index in got
	for n, want := range sub.expected {
		if slices.Contains(sub.expected[:n], want) { // a restored version was deleted again
			continue
		}
		i := slices.IndexFunc(got, want.matches)
		if i < 0 {
			return fmt.Errorf("the event %+v has not arrived", want)
		}
		if p, ok := previous[want.key]; ok && (p >= i || got[p].Sequencer >= got[i].Sequencer) {
			return fmt.Errorf("the event %+v does not follow %+v", got[i], got[p])
		}
		previous[want.key] = i
	}
	for _, e := range got {
		if strings.HasPrefix(e.name, objectCreated) && !slices.ContainsFunc(r.versionsOf(e.bucket, e.key), func(v *version) bool { return v.size == e.Size }) {
			return fmt.Errorf("the event %+v belongs to no accepted write", e)
		}
	}
	return nil
}
