package admin

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/storage/errs"
)

type finalizing struct {
	fake
	err error
}

func (f *finalizing) Finalize(context.Context) (uint32, error) { return 2, f.err }

func TestFinalize(t *testing.T) {
	b := &finalizing{}
	s := httptest.NewServer(New(b, Config{AccessKey: "AK", SecretKey: "SK"}))
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	if n, err := c.Finalize(t.Context()); n != 2 || err != nil {
		t.Error(n, err)
	}
	b.err = errs.New(errs.Conflict, "finalize", "", "n3 runs the release before")
	if _, err := c.Finalize(t.Context()); err == nil || !strings.Contains(err.Error(), "n3 runs") {
		t.Error(err)
	}
}
