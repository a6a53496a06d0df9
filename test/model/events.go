package model

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/server/status"
	"cairn/storage/base/retry"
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
	mu       sync.Mutex
	sends    int
	events   []objectEvent
	attempts map[string]int // by event
	rejects  []string       // if set, the events of these keys always fail, and no others
}

func (s *site) openEventTarget(t *metapb.SysTarget) (target.Target, error) {
	if t.Name == recordedTarget {
		return &s.sink, nil
	}
	return &eventSink{}, nil
}

// RequestSize makes cairn send concurrently.
func (*eventSink) RequestSize() int { return 4 }

// acceptable returns how many messages succeed. Every fourth batch fails in the middle, and the events of some keys
// fail twice. Tests of new rules never fail. The caller holds k.mu.
func (k *eventSink) acceptable(batch []target.Message) int {
	if k.sends++; k.sends%4 == 0 && batch[0].Key != "" && len(k.rejects) == 0 {
		return len(batch) / 2
	}
	if k.attempts == nil {
		k.attempts = map[string]int{}
	}
	for i, m := range batch {
		k.attempts[m.ID]++
		isRuleTest := m.Key == ""
		isRejected := slices.Contains(k.rejects, m.Key)
		isFlaky := len(k.rejects) == 0 && len(m.Key)%3 == 0
		failsForNow := isFlaky && k.attempts[m.ID] <= 2
		if !isRuleTest && (isRejected || failsForNow) {
			return i
		}
	}
	return len(batch)
}

func (k *eventSink) reject(keys ...string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rejects = keys
}

// Send takes up to a quarter of a second, so that concurrent calls overtake each other.
func (k *eventSink) Send(ctx context.Context, batch []target.Message) (accepted int, err error) {
	if m := batch[0]; m.Key != "" && !retry.Sleep(ctx, time.Duration(crc32.ChecksumIEEE([]byte(m.ID))%250)*time.Millisecond) {
		return 0, ctx.Err()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := k.acceptable(batch); n < len(batch) {
		batch, err = batch[:n], errors.New("the receiver has failed")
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

// checkDeadLetters lets the receiver reject two keys. Other keys must arrive, and the two events must become dead letters
// that raise an alarm. One must then arrive without an operator, and the other is discarded. On one machine, which sees
// the successes of all ranges, they split in between.
func (s *site) checkDeadLetters() {
	const bad, good = "~rejected" + probeSuffix, "~rejected-not" + probeSuffix // after most keys, so that a child gets them
	const hopeless = "~rejected-always" + probeSuffix
	if len(s.subscriptions) == 0 {
		return
	}
	bucket := sortedKeys(s.subscriptions)[0]
	upload := func(key string) error {
		_, err := s.send(request{method: http.MethodPut, bucket: bucket, key: key})
		return err
	}
	arrived := func(key string) error {
		if !slices.ContainsFunc(s.sink.received(bucket), func(e objectEvent) bool { return e.key == key }) {
			return fmt.Errorf("the event of %s has not arrived", key)
		}
		return nil
	}
	s.sink.reject(hopeless, bad)
	rules, _ := s.send(request{method: http.MethodGet, bucket: bucket, query: query("notification", "")})
	if !bytes.Contains(rules.body, []byte(recordedTarget)) || upload(hopeless) != nil || upload(bad) != nil {
		return // checkWrites judges rejected writes
	}
	if len(s.machines) == 1 {
		for _, g := range s.ranges() {
			_, _ = s.run("cluster split", strconv.FormatUint(g.ID, 10)) // a range needs two keys to split
		}
	}
	s.require(WrongEvent, func() error {
		var all status.Alarms
		err := errors.Join(upload(good), arrived(good), s.runJSON(&all, "alarms list"), s.wantDeadLetters(2))
		if err == nil && !slices.ContainsFunc(all.Alarms, func(a status.Alarm) bool { return a.ID == "events-dead:"+recordedTarget }) {
			return errors.New("no alarm reports the dead letter")
		}
		return err
	})
	s.sink.reject(hopeless)
	s.require(WrongEvent, func() error { return errors.Join(arrived(bad), s.wantDeadLetters(1)) })
	s.checkDiscard()
}

func (s *site) recordedLoad() (status.EventLoad, error) {
	var events status.Events
	err := s.runJSON(&events, "events status")
	for _, l := range events.Targets {
		if l.Target == recordedTarget && events.Partial == "" {
			return l, err
		}
	}
	return status.EventLoad{}, errors.Join(err, errors.New("the status has no complete figures for the target"))
}

func (s *site) wantDeadLetters(want int64) error {
	l, err := s.recordedLoad()
	if err == nil && l.DeadKept != want {
		return fmt.Errorf("the target has %d dead letters instead of %d", l.DeadKept, want)
	}
	return err
}

// checkDiscard requires that the operator can discard the only dead letter, and that it counts as dropped once.
func (s *site) checkDiscard() {
	var before status.EventLoad
	s.require(WrongEvent, func() (err error) {
		before, err = s.recordedLoad()
		return err
	})
	s.require(WrongEvent, func() error {
		_, discardErr := s.run("events discard", recordedTarget)
		after, err := s.recordedLoad()
		if err == nil && after.Dropped != before.Dropped+1 {
			err = fmt.Errorf("discarding one dead letter has changed the dropped events from %d to %d", before.Dropped, after.Dropped)
		}
		return errors.Join(discardErr, err, s.wantDeadLetters(0))
	})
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
