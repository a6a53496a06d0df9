//go:build integration

package events

import (
	"testing"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/events/delivery"
	"cairn/server/events/target"
	"cairn/server/events/target/nats"
	"cairn/test/testkit/brokers"
)

// TestReplayIsNoRepeat replays events to a stream that drops duplicates. Each replay arrives, but repetitions within a
// replay do not.
func TestReplayIsNoRepeat(t *testing.T) {
	srv := brokers.StartNATS(t, "events")
	to, err := nats.Open(nats.Config{Servers: []string{srv.Address}, Subject: "events"})
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	item := rangestate.EventItem{Seq: 7, Row: &metapb.EventRow{Key: []byte("k"), BucketName: "b", Target: "t"}}
	first := delivery.Message(item, &metapb.SysTarget{Name: "t"})
	for range 2 {
		if n, err := to.Send(t.Context(), []target.Message{first}); n != 1 || err != nil {
			t.Fatal(n, err)
		}
	}
	for i := range 2 {
		r := newReplay(nil, &metapb.SysTarget{Name: "t"}, to, nil)
		for range 2 { // as after a lost response
			if refused, err := r.send(t.Context(), []target.Message{r.message(item)}); len(refused) != 0 || err != nil {
				t.Fatal(refused, err)
			}
		}
		if got := len(srv.Taken(t)); got != 2+i {
			t.Errorf("after %d replays the event is there %d times", i+1, got)
		}
	}
	if m := newReplay(nil, &metapb.SysTarget{Name: "t"}, to, nil).message(item); m.ID != first.ID {
		t.Error("receivers can't tell that it is the same event")
	}
}
