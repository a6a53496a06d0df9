package admin

import (
	"context"
	"net/http/httptest"
	"testing"

	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

type delayingGuard struct {
	Guard
	result error
}

func (g delayingGuard) Delay(context.Context, string, string) error { return g.result }
func (delayingGuard) Root(context.Context, string, string) error    { return nil }

func TestRootSecretIsComparedOnlyAfterTheDelay(t *testing.T) {
	for result, admitted := range map[error]bool{nil: true, errs.New(errs.Busy, "", "", ""): true, context.Canceled: false} {
		h := &authorizer{cfg: Config{AccessKey: "root", SecretKey: "secret", Guard: delayingGuard{result: result}}}
		r := httptest.NewRequestWithContext(WithKeys(t.Context(), "root", "secret"), "GET", "/", nil)
		if _, _, err := h.authenticate(r, &routing.Route{}); (err == nil) != admitted {
			t.Errorf("after %v: got %v", result, err)
		}
	}
}
