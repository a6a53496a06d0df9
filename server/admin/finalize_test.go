package admin

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/storage/base/errs"
)

type finalizing struct {
	fake
	err error
}

func (f *finalizing) handlers() []Handler {
	return []Handler{
		Finalize.Handle(f.Finalize),
	}
}

func (f *finalizing) Finalize(context.Context, None) (FinalizeResponse, error) {
	return FinalizeResponse{Format: 2}, f.err
}

func TestFinalize(t *testing.T) {
	b := &finalizing{}
	s := httptest.NewServer(newAPI(b, Config{AccessKey: "AK", SecretKey: "SK"}))
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	if n, err := Finalize.Call(t.Context(), c, None{}); n.Format != 2 || err != nil {
		t.Error(n, err)
	}
	b.err = errs.New(errs.Conflict, "finalize", "", "n3 runs the release before")
	if _, err := Finalize.Call(t.Context(), c, None{}); err == nil || !strings.Contains(err.Error(), "n3 runs") {
		t.Error(err)
	}
}
