package events

import (
	"context"
	"net"
	"syscall"
	"testing"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/test/testkit/bubble"
)

type unreachableTarget struct{ target.Target }

func (unreachableTarget) Send(context.Context, []target.Message) (int, error) {
	return 0, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
}

func TestReplayOfDeadLettersStopsAtAnUnreachableTarget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newReplay(nil, &metapb.SysTarget{Name: "t"}, unreachableTarget{}, nil)
		r.deadLetters = true
		if refused, err := r.send(t.Context(), make([]target.Message, 100)); err == nil || len(refused) > 0 {
			t.Errorf("got %d rejected and %v, want none rejected and an error", len(refused), err)
		}
	})
}
