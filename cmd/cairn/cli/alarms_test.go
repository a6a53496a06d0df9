package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// alarming is a server with one alarm.
type alarming struct {
	all
	asked []string
}

func (w *alarming) handlers() []admin.Handler {
	return append(w.all.handlers(),
		admin.GetAlarms.Handle(w.Alarms),
		admin.ConfigureAlarms.Handle(w.ConfigureAlarms),
		admin.AcknowledgeAlarm.Handle(w.AcknowledgeAlarm),
		admin.SilenceAlarm.Handle(w.SilenceAlarm),
	)
}

func (w *alarming) Alarms(context.Context, admin.None) (status.Alarms, error) {
	return status.Alarms{CapacityDays: 14, Generation: 3, Targets: []string{"ops"}, Alarms: []status.Alarm{{ID: "node-away:b1", Severity: status.Warning, Title: "Node b1 does not answer", Text: "Start it again", Since: time.Unix(0, 0)}}}, nil
}

func (w *alarming) ConfigureAlarms(_ context.Context, a status.Alarms) error {
	w.asked = append(w.asked, fmt.Sprint("tell ", a.Targets, a.CapacityDays, a.Generation))
	return nil
}

func (w *alarming) AcknowledgeAlarm(ctx context.Context, id string) error {
	who := admin.CallerName(ctx)
	if id != "node-away:b1" {
		return errs.New(errs.NotFound, "alarms", id, "there is no open alarm of that id")
	}
	w.asked = append(w.asked, id+" is "+who+"'s")
	return nil
}

func (w *alarming) SilenceAlarm(_ context.Context, in admin.SilenceRequest) error {
	w.asked = append(w.asked, fmt.Sprint(in.ID, " silent for ", in.For))
	return nil
}

func TestAlarms(t *testing.T) {
	b := &alarming{}
	dir, addr := runningAs(t, b)
	for _, c := range []struct {
		args []string
		want string
		code int
	}{
		{[]string{"alarms"}, "Node b1 does not answer", ExitOK},
		{[]string{"alarms", "acknowledge", "node-away:b1"}, "acknowledged node-away:b1", ExitOK},
		{[]string{"alarms", "acknowledge", "other"}, "no open alarm", ExitFailed},
		{[]string{"alarms", "silence", "node-away:b1", "--for", "2h"}, "for 2h0m0s", ExitOK},
		{[]string{"alarms", "tell", "ops", "--room-days", "7"}, "targets that receive alarms: ops", ExitOK},
		{[]string{"alarms", "tell", "--yes"}, "notifications are disabled", ExitOK},
	} {
		code, out, errOut := run(t, Deps{}, append(c.args, "--data-dir", dir, "--admin", addr)...)
		if code != c.code || !strings.Contains(out+errOut, c.want) {
			t.Errorf("%q: exit %d\n%s%s", c.args, code, out, errOut)
		}
	}
	if want := []string{"node-away:b1 is root's", "node-away:b1 silent for 2h0m0s", "tell [ops] 7 3", "tell [] 14 3"}; !slices.Equal(b.asked, want) {
		t.Errorf("asked %q", b.asked)
	}
}
