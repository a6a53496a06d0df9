package admin

import (
	"context"
	"net/http/httptest"
	"testing"

	"cairn/storage/base/errs"
)

type rotating struct {
	fake
	calls int
	err   error
}

func (r *rotating) handlers() []Handler {
	return []Handler{
		RotateCA.Handle(r.RotateAuthority),
	}
}

func (r *rotating) RotateAuthority(context.Context, None) error {
	r.calls++
	return r.err
}

func TestRotateCA(t *testing.T) {
	b := &rotating{}
	s := httptest.NewServer(newAPI(b, Config{AccessKey: "AK", SecretKey: "SK"}))
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	if err := RotateCA.Call(t.Context(), c, None{}); err != nil || b.calls != 1 {
		t.Error(b.calls, err)
	}
	for kind, code := range map[errs.Kind]int{errs.InvalidRequest: 400, errs.Conflict: 409, errs.Unavailable: 503} {
		b.err = errs.New(kind, "authority", "", "waits for n3")
		if err := RotateCA.Call(t.Context(), c, None{}); statusOf(err) != code || err.Error() != "waits for n3" {
			t.Errorf("%d: %v", code, err)
		}
	}
	if err := RotateCA.Call(t.Context(), &Client{Base: s.URL, AccessKey: "AK", SecretKey: "wrong"}, None{}); err == nil || b.calls != 4 {
		t.Error("without the root keys", b.calls, err)
	}
}
