//go:build brokers

package mqtt

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"cairn/server/events/target"
	"cairn/test/testkit/brokers"
)

func TestMosquitto(t *testing.T) {
	srv := brokers.StartMosquitto(t, "events", "message_size_limit 1000")
	to := openTarget(t, Config{Address: srv.Address, Topic: "events"})
	if err := to.Check(t.Context()); err != nil {
		t.Fatal(err)
	}

	// For a message that is too large, this server sends a code that the standard does not allow in a PUBACK.
	batch := messages(4)
	batch[1].Key, batch[1].Body = "large", bytes.Repeat([]byte("1"), 1001)
	n, err := target.Deliver(t.Context(), to, batch)
	if n != 1 || !errors.As(err, new(*target.Rejected)) {
		t.Fatalf("a message that is too large holds up all behind it: %d, %v", n, err)
	}
	if n, err := target.Deliver(t.Context(), to, batch[2:]); n != 2 || err != nil {
		t.Fatal(n, err)
	}

	// The server also reports that a topic has no subscribers.
	if n, err := openTarget(t, Config{Address: srv.Address, Topic: "others"}).Send(t.Context(), messages(2)); n != 2 || err != nil {
		t.Errorf("nobody subscribes: %d, %v", n, err)
	}
	if n, err := openTarget(t, Config{Address: srv.Address, Topic: "others", NeedSubscribers: true}).Send(t.Context(), messages(2)); n != 0 || err == nil {
		t.Errorf("somebody must subscribe: %d, %v", n, err)
	}
	for deadline := time.Now().Add(time.Minute); !slices.Contains(srv.Taken(), `{"n":3}`); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%q came", srv.Taken())
		}
	}
}
