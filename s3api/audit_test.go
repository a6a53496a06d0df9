package s3api

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/storage/base/errs"
)

// auditor records the calls that it receives.
type auditor struct {
	mu     sync.Mutex
	moment Moment
	full   error // returned by Admit
	broken error // returned by BeforeResponse
	got    []string
}

func (a *auditor) Wanted() Moment { a.mu.Lock(); defer a.mu.Unlock(); return a.moment }
func (a *auditor) Admit() error   { a.mu.Lock(); defer a.mu.Unlock(); return a.full }

func (a *auditor) BeforeResponse(c *Call) error {
	a.add("answer", c)
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.broken
}

func (a *auditor) End(c *Call) { a.add("end", c) }

func (a *auditor) add(when string, c *Call) {
	a.mu.Lock()
	defer a.mu.Unlock()
	text := fmt.Sprintf("%s %s:%s %s/%s by %s%s: %d %s, %d in, %d out", when, c.Service, c.Operation, c.Bucket, c.Key, c.Account.ID, c.AccessKey, c.Status, c.ErrorCode, c.BytesIn, c.BytesOut)
	if c.ID == "" || c.Cut {
		text += " cut"
	}
	for _, d := range c.Keys {
		text += " " + d.Key + d.ErrorCode
	}
	a.got = append(a.got, text)
}

// first waits until there was a call, because the end of a request follows its response.
func (a *auditor) first() []string {
	for range 10_000 {
		a.mu.Lock()
		n := len(a.got)
		a.mu.Unlock()
		if n > 0 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	return a.take()
}

func (a *auditor) take() (got []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	got, a.got = a.got, nil
	return got
}

// TestAuditIsTold checks that each request is reported once, at the selected moment and with its result.
func TestAuditIsTold(t *testing.T) {
	a := &auditor{}
	h := newHarness(t, func(c *Config) { c.Audit = a })
	h.bucket("bucket")
	del := []byte(`<Delete><Object><Key>a</Key></Object><Object><Key>` + strings.Repeat("x", 1025) + `</Key></Object></Delete>`)
	for when, moment := range map[string]Moment{"answer": BeforeResponse, "end": AtEnd} {
		a.mu.Lock()
		a.moment = moment
		a.mu.Unlock()
		for want, do := range map[string]func() answer{
			"s3:PutObject bucket/a by alice-idALICE: 200 , 3 in, 0 out": func() answer { return h.do("PUT", "/bucket/a", []byte("abc")) },
			"s3:GetObject bucket/a by alice-idALICE: 200 , 0 in, 3 out": func() answer {
				h.do("PUT", "/bucket/a", []byte("abc"))
				a.first()
				return h.do("GET", "/bucket/a", nil)
			},
			"s3:HeadObject bucket/no by alice-idALICE: 404 NoSuchKey, 0 in, 0 out": func() answer { return h.do("HEAD", "/bucket/no", nil) },
			"s3:DeleteObjects bucket/ by alice-idALICE: 200 , ":                    func() answer { return h.do("POST", "/bucket?delete", del, "Content-MD5", md5Of(del)) },
			"s3:PutBucketMetricsConfiguration bucket/ by alice-idALICE: 501 NotI":  func() answer { return h.do("PUT", "/bucket?metrics&id=a", nil) },
		} {
			a.take()
			do()
			got := a.first()
			if len(got) != 1 || !strings.HasPrefix(got[0], when+" "+want) {
				t.Errorf("%s: told %q, want %s", when, got, want)
			}
			if strings.Contains(want, "DeleteObjects") && (len(got) != 1 || !strings.Contains(got[0], " a x") || !strings.HasSuffix(got[0], "KeyTooLongError")) {
				t.Errorf("%q", got)
			}
		}
		h.secret = "wrong"
		a.take()
		h.want(h.do("GET", "/bucket/a", nil), 403, "SignatureDoesNotMatch")
		if got := a.first(); len(got) != 1 || !strings.Contains(got[0], " by ALICE: 403 SignatureDoesNotMatch") {
			t.Errorf("%q", got)
		}
		h.secret = "alice-secret"
	}
}

// TestAuditRefuses checks that requests that could not be recorded do not begin, and that there is no response without
// a record.
func TestAuditRefuses(t *testing.T) {
	a := &auditor{moment: BeforeResponse, full: errs.New(errs.Unavailable, "audit", "", "no room for records")}
	h := newHarness(t, func(c *Config) { c.Audit = a })
	h.bucket("bucket")
	if got := h.want(h.do("PUT", "/bucket/a", []byte("abc")), 503, ""); !strings.Contains(got.body, "no room for records") {
		t.Error(got.body)
	}
	a.mu.Lock()
	a.full, a.broken = nil, errors.New("broken")
	a.mu.Unlock()
	if resp, err := h.srv.Client().Do(h.request("PUT", "/bucket/a", []byte("abc"))); err == nil {
		resp.Body.Close()
		t.Errorf("%d without a record", resp.StatusCode)
	}
}

// TestAuditAllocates checks that an audit adds no allocations to a request.
func TestAuditAllocates(t *testing.T) {
	h := newHarness(t, func(c *Config) { c.Audit = quiet{} })
	h.bucket("bucket")
	h.do("PUT", "/bucket/key", []byte("x"))
	req := h.request("HEAD", "/bucket/key", nil)
	req.RequestURI, req.Host, req.RemoteAddr = "/bucket/key", h.srv.Listener.Addr().String(), "127.0.0.1:1"
	w := &discard{http.Header{}}
	measure := func() float64 {
		least := math.Inf(1)
		for range 200 { // with the race detector, pools lose entries at random
			least = min(least, testing.AllocsPerRun(1, func() { clear(w.h); h.handler.ServeHTTP(w, req) }))
		}
		return least
	}
	with := measure()
	h.handler.cfg.Audit = nil
	if without := measure(); with > without {
		t.Errorf("%.0f allocations with an audit, %.0f without", with, without)
	}
}

// quiet accepts all calls and stores nothing.
type quiet struct{}

func (quiet) Wanted() Moment             { return BeforeResponse }
func (quiet) Admit() error               { return nil }
func (quiet) BeforeResponse(*Call) error { return nil }
func (quiet) End(*Call)                  {}
