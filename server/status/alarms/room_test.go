package alarms

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// bounded rejects what the system group rejects, and everything while it is full.
type bounded struct {
	*world
	full bool
}

func (b *bounded) Save(ctx context.Context, text []byte, generation uint64) error {
	if len(text) > sysstate.IdentityValueBytes {
		return errs.Newf(errs.EntityTooLarge, "", "", "%d bytes", len(text))
	}
	if b.full {
		return errs.New(errs.DriveFull, "", "", "")
	}
	return b.world.Save(ctx, text, generation)
}

// manyDrives simulates many failing drives in a large store.
func (w *world) manyDrives() {
	for n := range 25 {
		node := fmt.Sprintf("storage-%02d.rack-7.eu-central.example.com", n)
		w.status.Nodes = append(w.status.Nodes, status.Node{Name: node, State: "active", Version: "1"})
		for d := range 24 {
			w.status.Drives = append(w.status.Drives, status.Drive{Node: node, Path: fmt.Sprintf("/srv/cairn/disks/slot-%02d", d), State: "down", Trouble: strings.Repeat("input/output error ", 20)})
		}
	}
}

// TestManyAlarms: when hundreds of drives fail, targets are notified once of each alarm, not of all alarms every three
// seconds. A critical alarm is still sent, even after many earlier alarms have ended.
func TestManyAlarms(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	a.cfg.Store = &bounded{world: w}
	if err := a.Configure(t.Context(), status.Alarms{CapacityDays: 14, Targets: []string{"pager-of-the-storage-team", "chat-of-the-storage-team"}}); err != nil {
		t.Fatal(err)
	}
	w.manyDrives()
	w.pass(a, 30*time.Second)
	if n := len(w.told); n < 200 || n > 2*alarmsMax {
		t.Errorf("%d messages", n)
	}
	w.told = nil
	w.status.Redundancy.LostObjects = 1
	w.pass(a, 30*time.Second)
	w.wantTold("a critical alarm in a storm", "chat-of-the-storage-team ALARM lost-objects", "pager-of-the-storage-team ALARM lost-objects")
	w.status = status.Status{}
	w.pass(a, 5*time.Minute)
	w.told, w.status.Nodes = nil, down("b1")
	w.pass(a, 70*time.Second)
	w.wantTold("an alarm after the storm", "chat-of-the-storage-team ALARM node-away:b1", "pager-of-the-storage-team ALARM node-away:b1")
}

// TestAlarmsThatCannotBeWritten: the metadata's drive is full. Targets are notified once of that, and the alarm is
// saved as soon as there is space.
func TestAlarmsThatCannotBeWritten(t *testing.T) {
	w := newWorld(t)
	a, store := w.node(), &bounded{world: w}
	a.cfg.Store = store
	if err := a.Configure(t.Context(), status.Alarms{CapacityDays: 14, Targets: []string{"ops"}}); err != nil {
		t.Fatal(err)
	}
	store.full, w.status.Drives = true, []status.Drive{{Path: "/1", State: "active", Zone: "a", BelowReserve: true}, {Path: "/2", State: "active", Zone: "a"}}
	for range 100 {
		_ = a.look(t.Context()) // fails each time
		w.now = w.now.Add(lookEvery)
	}
	w.wantTold("while nothing can be written", "ops ALARM drive-full:/1")
	store.full = false
	w.pass(a, time.Minute)
	w.pass(w.node(), time.Minute) // another leader
	w.wantTold("once there is room")
}

// TestAlarmsAfterAWrongClock: reminders and notifications resume after the clock has been corrected.
func TestAlarmsAfterAWrongClock(t *testing.T) {
	w := newWorld(t)
	right := w.now
	w.now = right.AddDate(1, 0, 0)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{CapacityDays: 14, Targets: []string{"ops"}}); err != nil {
		t.Fatal(err)
	}
	w.status.Nodes = down("b1")
	w.pass(a, 70*time.Second)
	if err := a.Silence(t.Context(), "node-away:b1", time.Hour); err != nil {
		t.Fatal(err)
	}
	w.wantTold("with the wrong clock", "ops ALARM node-away:b1")
	w.now = right
	a = w.node()
	w.pass(a, 70*time.Second)
	w.wantTold("with the right one", "ops ALARM node-away:b1")
	w.pass(a, 25*time.Hour)
	w.wantTold("a day later", "ops ALARM node-away:b1")
}

// TestDamagedAlarms: if saved alarms cannot be read, alarms start over and can be configured again.
func TestDamagedAlarms(t *testing.T) {
	w := newWorld(t)
	w.row, w.generation = []byte("{"), 1
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{CapacityDays: 14, Targets: []string{"ops"}}); err != nil {
		t.Fatal(err)
	}
	w.status.Nodes = down("b1")
	w.pass(a, 70*time.Second)
	w.wantTold("after the targets were chosen again", "ops ALARM node-away:b1")
}
