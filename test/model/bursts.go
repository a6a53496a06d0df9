package model

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"cairn/test/testkit/linear"
)

// burstHistory is the requests of all bursts since a site last went back in time.
type burstHistory struct {
	*linear.Recorder
	bucket string
	began  time.Time
}

// verdictTimeout is the real time for the search for an order of requests.
const verdictTimeout = 5 * time.Second

// burst lets concurrent clients use a few keys through all nodes. Some order of their requests, and of those of earlier
// bursts, must explain all responses.
func burst(c *call) error {
	s := c.site
	if !s.keepsWritesSince(s.bursts.began) {
		began := time.Now()
		bucket, err := s.createScratchBucket()
		if err == nil && c.choose(2) == 1 {
			err = s.setVersioning(bucket, "Enabled")
		}
		if err != nil {
			return err
		}
		s.bursts = burstHistory{linear.NewRecorder(), bucket, began}
	}
	s.runBurst(linear.Workload{Clients: 3 + c.choose(4), Ops: 12, Seed: uint64(c.Variant), Pause: oneOf(c, 0, 0, time.Millisecond, 500*time.Millisecond)})
	return nil
}

// checkLastBurst shows what the faults after the last burst have done to its keys.
func (s *site) checkLastBurst() {
	if s.keepsWritesSince(s.bursts.began) {
		s.runBurst(linear.Workload{Clients: 1, Ops: 10})
	}
}

func (s *site) runBurst(load linear.Workload) {
	w := s.world
	load.Keys = []string{"a", "m", "z"}
	for _, m := range s.running() {
		load.Stores = append(load.Stores, gateway{m, s.bursts.bucket})
	}
	if len(load.Stores) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	load.Run(ctx, s.bursts.Recorder)
	if w.excused(NotLinearizable, "faults have exceeded the promise", !s.keepsWritesSince(s.bursts.began)) {
		return
	}
	var err error
	w.outsideBubble(func() { err = s.bursts.Check(verdictTimeout) })
	if w.excused(NotLinearizable, "too many requests have no response", errors.Is(err, linear.ErrUndecided)) {
		s.bursts = burstHistory{}
	} else if w.count(NotLinearizable); err != nil {
		w.violate(NotLinearizable, "concurrent requests to %s: %v", s.name, err)
	}
}

// gateway is a bucket through one machine. It implements linear.Store.
type gateway struct {
	*machine
	bucket string
}

func (g gateway) request(method, key string) request {
	return request{method: method, via: g.machine, bucket: g.bucket, key: key}
}

func (g gateway) Put(_ context.Context, key string, body []byte, cond linear.Condition) error {
	r := g.request(http.MethodPut, key)
	if r.body = body; cond.New {
		r.header = map[string]string{"If-None-Match": "*"}
	} else if cond.Match != "" {
		r.header = map[string]string{"If-Match": `"` + cond.Match + `"`}
	}
	_, err := g.site.send(r)
	if statusOf(err) == http.StatusPreconditionFailed || codeOf(err) == "NoSuchKey" {
		return linear.ErrRefused
	}
	return err
}

func (g gateway) Get(_ context.Context, key string) ([]byte, error) {
	resp, err := g.site.send(g.request(http.MethodGet, key))
	if codeOf(err) == "NoSuchKey" {
		return nil, linear.ErrNotFound
	}
	return resp.body, err
}

func (g gateway) Delete(_ context.Context, key string) error {
	_, err := g.site.send(g.request(http.MethodDelete, key))
	return err
}

func (g gateway) List(context.Context) (map[string]string, error) {
	var page struct{ Contents []entry }
	err := g.site.sendXML(g.request(http.MethodGet, ""), &page)
	etags := map[string]string{}
	for _, e := range page.Contents {
		etags[e.Key] = strings.Trim(e.ETag, `"`)
	}
	return etags, err
}
