package admin

import (
	"context"
	"net/http/httptest"
	"testing"

	"cairn/server/status"
)

type expiring struct{ fake }

func (e *expiring) handlers() []Handler {
	return []Handler{
		GetLifecycle.Handle(e.LifecycleStatus),
	}
}

func (*expiring) LifecycleStatus(context.Context, None) ([]status.Lifecycle, error) {
	return []status.Lifecycle{{Node: "a1", Expired: 7, Rules: []status.LifecycleRule{{Bucket: "b", Rule: "r", Due: 3, LagSeconds: 1.5}}}}, nil
}

func TestLifecycle(t *testing.T) {
	s := httptest.NewServer(newAPI(&expiring{}, Config{AccessKey: "AK", SecretKey: "SK"}))
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	got, err := GetLifecycle.Call(t.Context(), c, None{})
	if err != nil || len(got) != 1 || got[0].Expired != 7 || got[0].Rules[0].LagSeconds != 1.5 {
		t.Errorf("%+v %v", got, err)
	}
	c.SecretKey = "other"
	if _, err := GetLifecycle.Call(t.Context(), c, None{}); err == nil {
		t.Error("without the root keys")
	}
}
