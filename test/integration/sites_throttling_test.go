//go:build integration

package integration

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
)

func slowDown() provider.Refusal {
	return provider.Refusal{Status: http.StatusServiceUnavailable, Code: "SlowDown"}
}

// every matches each nth request.
func every(n int32) func(*http.Request) bool {
	var count atomic.Int32
	return func(*http.Request) bool { return count.Add(1)%n == 0 }
}

// The probe must also remove what the attempts without a response have created.
func TestProbeFindsTheSameFeaturesInSpiteOfErrors(t *testing.T) {
	tier.Integration(t)
	applied := internalError()
	applied.Applied = true
	tooMany := provider.Refusal{Status: http.StatusTooManyRequests, Code: "TooManyRequests"}
	plainWorld(t, func(w *sitesWorld, m *mirror) {
		store := newMock(w.west, provider.AWS())
		want := m.probe(bucket)
		for _, refusal := range []provider.Refusal{internalError(), applied, slowDown(), tooMany} {
			store.refuse(refusal, every(2))
			if got := m.probe(bucket); !slices.Equal(got, want) {
				t.Errorf("with %+v, the probe rejects %q, want %q", refusal, got, want)
			}
		}
	})
}

func TestBatchArrivesOnceAtAProviderThatThrottlesSomeRequests(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, provider.AWS(), func(m *mirror, store *mock) {
		const keys = 40
		store.refuse(slowDown(), every(4))
		before := store.Requests()
		for i := range keys {
			m.put(fmt.Sprint("key", i), []byte("data"))
		}
		m.drain()
		if got, limit := store.Requests()-before, keys*5; got > limit { // two looks and a write, and a third more
			t.Errorf("%d keys took %d requests, want at most %d", keys, got, limit)
		}
		m.wantDifferences()
	})
}

func TestWriteThatArrivedInSpiteOfAnErrorIsNotSentAgain(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, provider.Google(), func(m *mirror, store *mock) { // it has no conditions that would stop a second one
		applied := internalError()
		applied.Applied = true
		store.refuse(applied, func(r *http.Request) bool { return r.Method == http.MethodPut })
		m.put("key", []byte("data"))
		m.drain()
		if m.wantCopy("key", []byte("data")); store.sent()["key"] != 1 {
			t.Errorf("the key was written %d times, want once", store.sent()["key"])
		}
	})
}

func TestQueueAndClientDoNotMultiplyTheirAttempts(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, provider.AWS(), func(m *mirror, store *mock) {
		var writes atomic.Int32
		store.refuse(slowDown(), func(r *http.Request) bool { return r.Method == http.MethodPut && writes.Add(1) > 0 })
		m.put("key", []byte("data"))
		time.Sleep(5 * time.Minute)
		if got := writes.Load(); got > 50 { // the queue alone makes 35
			t.Errorf("a throttled key was sent %d times in five minutes, want at most 50", got)
		}
		store.SetFault(nil)
		m.drain()
		m.wantCopy("key", []byte("data"))
	})
}

func TestRetryAfterForOneKeyDelaysNoOther(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, provider.MinIO(), func(m *mirror, store *mock) {
		store.refuse(provider.Refusal{Status: http.StatusServiceUnavailable, Code: "SlowDownWrite"}, func(r *http.Request) bool {
			return r.Method == http.MethodPut && r.URL.Path == "/"+bucket+"/bad"
		})
		m.put("bad", []byte("data"))
		time.Sleep(3 * time.Second)
		m.put("good", []byte("data"))
		time.Sleep(5 * time.Second)
		m.wantCopy("good", []byte("data"))
	})
}

func TestKeysThatStayThrottledHoldUpNoOthers(t *testing.T) {
	tier.Integration(t)
	tooMany := provider.Refusal{Status: http.StatusTooManyRequests, Code: "TooManyRequests"}
	isHot := func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/"+bucket+"/hot") }
	for name, write := range map[string]func(*mirror){
		"in their batch": func(m *mirror) {
			for i := range 10 {
				m.put(fmt.Sprint("hot", i), []byte("data"))
			}
		},
		"in batches of their own": func(m *mirror) {
			for range 5 {
				m.put("hot0", []byte("data"))
				time.Sleep(time.Second)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			profileWorld(t, provider.AWS(), func(m *mirror, store *mock) {
				store.refuse(tooMany, isHot)
				write(m)
				m.put("good", []byte("data"))
				s := m.until("settled", func(s status.Replication) bool { return s.Pending == 0 })
				if m.wantCopy("good", []byte("data")); s.Sent != 1 {
					t.Errorf("got %+v, want one change sent and the others failed", s)
				}
				store.SetFault(nil)
				m.drain()
				m.wantDifferences()
			})
		})
	}
}

func TestProviderThatThrottlesEverythingFailsNoChange(t *testing.T) {
	tier.Integration(t)
	profileWorld(t, provider.AWS(), func(m *mirror, store *mock) {
		m.put("first", []byte("data"))
		m.drain()
		store.refuse(slowDown(), every(1))
		m.put("key", []byte("data"))
		time.Sleep(5 * time.Minute)
		if s := m.status(); s.Failed != 0 || s.Error == "" {
			t.Errorf("got %+v, want an error of the destination and no failed change", s)
		}
		store.SetFault(nil)
		m.drain()
		m.wantCopy("key", []byte("data"))
	})
}
