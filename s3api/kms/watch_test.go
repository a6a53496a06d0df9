package kms_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// expiring is a key service whose credentials expire.
type expiring struct {
	vault
	ends    time.Time
	renewal atomic.Pointer[error]
}

func (e *expiring) Renew(context.Context) (time.Time, error) {
	if err := e.renewal.Load(); err != nil {
		return time.Time{}, *err
	}
	return e.ends, nil
}

// TestServiceStates: the state of a key service shows that it rejects a request or is unavailable, even while no client
// needs its keys.
func TestServiceStates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, v, opened := newBench(t), &expiring{ends: time.Now().Add(time.Hour)}, 0
		b.open = func(*kms.ExternalService) (kms.Wrapper, error) { opened++; return v, nil }
		s := b.gateway()
		if got := s.ServiceStates(); got != nil {
			t.Errorf("before the first look: %v", got)
		}
		service := &kms.ExternalService{Name: "vault", Kind: kms.KindVault, URL: "https://vault.test:8200"}
		b.ok(s.PutService(t.Context(), service, ""))
		_, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Service: "vault", Remote: "payments"})
		b.ok(err)
		look := func(what string, reach kms.ServiceHealth, why string) {
			t.Helper()
			time.Sleep(6 * time.Minute) // the results of the service are no longer remembered
			b.ok(s.WatchServices(t.Context()))
			got := s.ServiceStates()
			if len(got) != 1 || got[0].Name != "vault" || got[0].Health != reach || got[0].Why != why {
				t.Errorf("%s: %+v", what, got)
			}
			if reach == kms.Reachable && !got[0].Expires.Equal(v.ends) {
				t.Errorf("%s: expires %v", what, got[0].Expires)
			}
		}
		fails := func(at *atomic.Pointer[error], kind errs.Kind, text string) {
			err := errs.New(kind, "", "vault", text)
			e := error(err)
			at.Store(&e)
		}
		look("fine", kms.Reachable, "")
		fails(&v.err, errs.AccessDenied, "permission denied")
		look("a key that is rejected", kms.Refused, "vault: permission denied")
		fails(&v.err, errs.Unavailable, "connection refused")
		look("no response", kms.Unreachable, "vault: connection refused")
		v.err.Store(nil)
		fails(&v.renewal, errs.AccessDenied, "token expired")
		look("an expired token", kms.Refused, "vault: token expired")
		v.renewal.Store(nil)
		look("fine again", kms.Reachable, "")

		if opened != 2 { // by PutService, and once for all later requests
			t.Errorf("the service was opened %d times: each time logs in again", opened)
		}
		b.ok(s.PutService(t.Context(), service, ""))
		look("with other credentials", kms.Reachable, "")
		if opened != 4 {
			t.Errorf("opened %d times: other credentials need another client", opened)
		}
		time.Sleep(6 * time.Minute)
		if got := s.ServiceStates(); got != nil {
			t.Errorf("a node that no longer watches says %v", got)
		}
	})
}
