package target_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/events/target"
)

// judge is a target that responds to each ID as configured in answer, and stores accepted messages.
type judge struct {
	answer func(id string) error
	asked  []string
}

func (j *judge) Send(_ context.Context, batch []target.Message) (int, error) {
	for i, m := range batch {
		j.asked = append(j.asked, m.ID)
		if err := j.answer(m.ID); err != nil {
			return i, err
		}
	}
	return len(batch), nil
}

func (*judge) Check(context.Context) error { return nil }
func (*judge) Close() error                { return nil }

// TestDeliver: sending another message shows whether an ambiguous error concerns the message or the destination.
func TestDeliver(t *testing.T) {
	why := errors.New("400 Bad Request")
	batch := []target.Message{{ID: "a1", Key: "a"}, {ID: "b1", Key: "b"}, {ID: "b2", Key: "b"}, {ID: "c1", Key: "c"}}
	for name, c := range map[string]struct {
		answer   func(id string, times int) error
		acked    int
		rejected bool
		asked    string
	}{
		"all well":       {func(string, int) error { return nil }, 4, false, "a1 b1 b2 c1"},
		"the message":    {func(id string, _ int) error { return doubt(id == "b1", why) }, 1, true, "a1 b1 c1 b1"},
		"the receiver":   {func(string, int) error { return doubt(true, why) }, 0, false, "a1 b1"},
		"for a moment":   {func(id string, times int) error { return doubt(id == "b1" && times == 1, why) }, 4, false, "a1 b1 c1 b1 b2 c1"},
		"nothing else":   {func(id string, _ int) error { return doubt(id == "c1", why) }, 3, false, "a1 b1 b2 c1"},
		"another reason": {func(id string, _ int) error { return map[string]error{"b1": why}[id] }, 1, false, "a1 b1"},
	} {
		times := map[string]int{}
		j := &judge{answer: func(id string) error {
			times[id]++
			return c.answer(id, times[id])
		}}
		n, err := target.Deliver(t.Context(), j, batch)
		if n != c.acked || (err == nil) != (n == len(batch)) || err != nil && !errors.Is(err, why) || errors.As(err, new(*target.Rejected)) != c.rejected {
			t.Errorf("%s: %d, %v", name, n, err)
		}
		if got := strings.Join(j.asked, " "); got != c.asked {
			t.Errorf("%s: asked %s, want %s", name, got, c.asked)
		}
	}
}

func doubt(is bool, err error) error {
	if !is {
		return nil
	}
	return &target.AmbiguousError{Err: err}
}

func TestWait(t *testing.T) {
	for after, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: time.Minute, -1: 0} {
		if got := target.Wait(&target.Later{Err: errors.New("x"), After: after}, time.Minute); got != want {
			t.Errorf("%v: %v", after, got)
		}
	}
	if got := target.Wait(errors.New("x"), time.Minute); got != 0 {
		t.Error(got)
	}
}

func TestHostPort(t *testing.T) {
	for _, good := range []string{"a:1", "events.example.com:9092", "events.example.com.:9092", "127.0.0.1:65535", "[::1]:4222", "[fe80::1%eth0]:1", "kafka_1:9092", "3a7bd3e2360a:1", "xn--mnchen-3ya.de:80"} {
		if host, port, err := target.HostPort(good); err != nil || host == "" || port == 0 {
			t.Errorf("%s: %s, %d, %v", good, host, port, err)
		}
	}
	for _, bad := range []string{
		"", "a", ":1", "a:", "a:0", "a:65536", "a:b", "a b:1", " a:1", "a:1,b:1", "http://a:1", "a:1/", "a..b:1", "-:x", "127.0.0:1", "256.0.0.1:1", "::1:1", "münchen.de:1", strings.Repeat("a", 64) + ":1",
	} {
		if _, _, err := target.HostPort(bad); err == nil || !strings.Contains(err.Error(), "HOST:PORT") {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, _, err := target.HostPort("redis://user:hush@a:1"); err == nil || strings.Contains(err.Error(), "hush") || !strings.Contains(err.Error(), `"...@a:1"`) {
		t.Error(err)
	}
}

// TestOnce: for brokers that drop duplicates, a replay is new, but repetitions within a replay are duplicates.
func TestOnce(t *testing.T) {
	m, again := target.Message{ID: "id"}, target.Message{ID: "id", Replay: "r1"}
	other := target.Message{ID: "id", Replay: "r2"}
	if all := []string{m.DeduplicationID(), again.DeduplicationID(), other.DeduplicationID()}; all[0] != "id" || len(slices.Compact(all)) != 3 || all[1] != again.DeduplicationID() {
		t.Error(all)
	}
}
