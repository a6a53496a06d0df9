package admin

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

type leaving struct {
	fake
	asked []string
}

func (l *leaving) PlanLeave(_ context.Context, who status.RemovalTarget) (status.RemovalPlan, error) {
	l.asked = append(l.asked, fmt.Sprintf("plan %+v", who))
	return status.RemovalPlan{Who: []string{"somebody"}, Bytes: 5}, nil
}

func (l *leaving) Leave(_ context.Context, who status.RemovalTarget, leaving, force bool) (status.RemovalPlan, error) {
	if who.Node == "n9" {
		return status.RemovalPlan{}, errs.Newf(errs.NotFound, "leave", "", "node %q is not of this cluster", who.Node)
	}
	l.asked = append(l.asked, fmt.Sprintf("leave %+v %v %v", who, leaving, force))
	return status.RemovalPlan{}, nil
}

func (l *leaving) GiveUp(_ context.Context, who status.RemovalTarget) error {
	l.asked = append(l.asked, fmt.Sprintf("give up %+v", who))
	return nil
}

func (l *leaving) handlers() []Handler {
	remove := func(ctx context.Context, in RemovalRequest) (status.RemovalPlan, error) {
		switch {
		case in.Plan:
			return l.PlanLeave(ctx, in.Target)
		case in.Lost:
			return status.RemovalPlan{}, l.GiveUp(ctx, in.Target)
		}
		return l.Leave(ctx, in.Target, in.Leaving, in.Force)
	}
	return []Handler{RemoveNodes.Handle(remove), RemoveDrive.Handle(remove)}
}

func TestLeave(t *testing.T) {
	b := &leaving{}
	s := httptest.NewServer(newAPI(b, Config{AccessKey: "AK", SecretKey: "SK"}))
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	for _, who := range []status.RemovalTarget{{Node: "a b"}, {Zone: "z"}, {Node: "n", Drive: "/mnt/d 1"}, {Drive: "/d"}} {
		b.asked = nil
		for _, leaves := range []bool{true, false} {
			if _, err := c.Remove(t.Context(), RemovalRequest{Target: who, Leaving: leaves, Force: !leaves}); err != nil {
				t.Error(err)
			}
		}
		if p, err := c.Remove(t.Context(), RemovalRequest{Target: who, Plan: true}); err != nil || p.Bytes != 5 || len(p.Who) != 1 {
			t.Error(p, err)
		}
		if _, err := c.Remove(t.Context(), RemovalRequest{Target: who, Lost: true}); err != nil {
			t.Error(err)
		}
		want := fmt.Sprintf("leave %+[1]v true false, leave %+[1]v false true, plan %+[1]v, give up %+[1]v", who)
		if got := strings.Join(b.asked, ", "); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	node := status.RemovalTarget{Node: "a b"}
	if _, err := c.Remove(t.Context(), RemovalRequest{Target: status.RemovalTarget{Node: "n9"}, Leaving: true, Force: false}); err == nil || !strings.Contains(err.Error(), "n9") {
		t.Error(err)
	}
	for _, who := range []status.RemovalTarget{{}, {Node: "a", Zone: "b"}} {
		if _, err := c.Remove(t.Context(), RemovalRequest{Target: who, Leaving: true, Force: false}); statusOf(err) != 400 {
			t.Error(who, err)
		}
	}
	c.SecretKey = "other"
	if _, err := c.Remove(t.Context(), RemovalRequest{Target: node, Leaving: true, Force: false}); err == nil {
		t.Error("without the root keys")
	}
}
