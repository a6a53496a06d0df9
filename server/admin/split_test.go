package admin

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/storage/base/errs"
)

type splitting struct{ fake }

func (s *splitting) handlers() []Handler {
	return []Handler{
		SplitRange.Handle(s.SplitRange),
	}
}

func (*splitting) SplitRange(_ context.Context, group uint64) (SplitResponse, error) {
	if group != 2 {
		return SplitResponse{}, errs.New(errs.NotLeader, "split", "", "the range is led elsewhere")
	}
	return SplitResponse{Group: 3}, nil
}

func TestSplit(t *testing.T) {
	s := httptest.NewServer(newAPI(&splitting{}, Config{AccessKey: "AK", SecretKey: "SK"}))
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	if child, err := SplitRange.Call(t.Context(), c, 2); err != nil || child.Group != 3 {
		t.Error(child, err)
	}
	if _, err := SplitRange.Call(t.Context(), c, 5); err == nil || !strings.Contains(err.Error(), "led elsewhere") {
		t.Error(err)
	}
	c.SecretKey = "other"
	if _, err := SplitRange.Call(t.Context(), c, 2); err == nil {
		t.Error("without the root keys")
	}
}
