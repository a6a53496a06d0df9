//go:build linux

package main

import (
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// workload stores what a row needs, and returns its job. It is not measured, and leaves its error in the client.
type workload func(c *client) job

// operation is the i-th one of a job. The numbers continue through the warm-up and all runs.
type operation func(c *client, i int)

// job is what the clients do in a run. Without a batch, they repeat op for the length of the run.
type job struct {
	op     operation
	finish func(c *client, done int) // waits for the effects of all operations so far, and is measured

	batch     int             // the number of operations in a run
	before    func(c *client) // prepares a batch, and is not measured
	coldBytes int             // that an operation must read from the disk
	renew     func(c *client) // stores new objects for a run. It is neither measured nor profiled
}

// method says how each row is measured.
type method struct {
	runs     int
	length   time.Duration
	profiles string // a directory, or nothing
}

// side is one party to a comparison: a workload on a store. After an error, it is not measured further.
type side struct {
	name     string
	slot     int
	store    *store
	idle     []*store // run at the same time without requests
	workload workload
	clients  int
	job      job
	done     int // operations
	samples  []sample
	err      error
}

// withClient runs a step that is not measured.
func (s *side) withClient(step func(c *client)) {
	if s.err == nil {
		c := newClient(s.store, 0)
		defer c.disconnect()
		step(c)
		s.err = c.err
	}
}

func (s *side) prepare() {
	s.withClient(func(c *client) { s.job = s.workload(c) })
}

func (s *side) renew() {
	if s.job.renew != nil {
		s.withClient(s.job.renew)
	}
}

func (s *side) warmUp(length time.Duration) {
	repeatable := s.job.batch == 0 || s.job.coldBytes > 0
	s.renew()
	if s.err == nil && repeatable {
		_, s.err = s.runBatch(length)
	}
}

// totals are those of one run.
type totals struct {
	usage
	elapsed   time.Duration
	latencies []time.Duration
}

// run adds a sample. If profile is not empty, it names a file for perf.
func (s *side) run(length time.Duration, profile string) {
	s.renew()
	if s.err != nil {
		return
	}
	if profile != "" {
		var stop func() error
		if stop, s.err = s.store.profile(profile); s.err != nil {
			return
		}
		defer func() { s.err = errors.Join(s.err, stop()) }()
	}
	if s.job.before != nil {
		s.withClient(s.job.before)
	}
	if s.err == nil {
		s.err = s.awaitCalm()
	}
	var t totals
	if s.err == nil {
		t, s.err = s.runBatch(length)
	}
	if s.err == nil {
		s.err = s.record(t)
	}
}

// awaitCalm waits up to a second for the end of the work that earlier requests have caused in any store.
func (s *side) awaitCalm() error {
	const window, busyShare = 20 * time.Millisecond, 0.15
	if err := s.store.flush(); err != nil {
		return err
	}
	for range time.Second / window {
		before, err := s.store.usage(s.idle)
		if err != nil {
			return err
		}
		time.Sleep(window)
		after, err := s.store.usage(s.idle)
		busy := after.cpu + after.idleCPU - before.cpu - before.idleCPU
		if err != nil || busy.Seconds() < busyShare*window.Seconds() {
			return err
		}
	}
	return nil
}

func (s *side) runBatch(length time.Duration) (t totals, err error) {
	clients := newClients(s.store, s.clients)
	defer disconnectAll(clients)
	for _, c := range clients {
		for node := range s.store.endpoints {
			if _, err := c.connect(node); err != nil {
				return t, err
			}
		}
	}
	limit := math.MaxInt
	if s.job.batch > 0 {
		limit, length = s.done+s.job.batch, time.Hour
	}
	before, err := s.store.usage(s.idle)
	if err != nil {
		return t, err
	}
	began := time.Now()
	t.latencies, err = repeat(clients, s.job.op, s.done, limit, length)
	if err != nil {
		return t, err
	}
	s.done += len(t.latencies)
	if s.job.finish != nil {
		s.job.finish(clients[0], s.done)
	}
	t.elapsed = time.Since(began)
	after, err := s.store.usage(s.idle)
	t.addDifference(before, after)
	return t, errors.Join(clients[0].err, err)
}

func (s *side) record(t totals) error {
	n := float64(len(t.latencies))
	if t.readBytes/n < float64(s.job.coldBytes)/2 {
		return errors.New("most bytes came from a cache instead of the disk")
	}
	peak, err := s.store.takePeakMiB()
	if err != nil {
		return err
	}
	s.samples = append(s.samples, sample{
		Operations: len(t.latencies),
		Rate:       rounded(n / t.elapsed.Seconds()),
		LatencyMs:  rounded(float64(median(t.latencies)) / float64(time.Millisecond)),
		CPUUs:      rounded(float64(t.cpu.Microseconds()) / n),
		ClientUs:   rounded(float64(t.clientCPU.Microseconds()) / n),
		IdleCores:  rounded(t.idleCPU.Seconds() / t.elapsed.Seconds()),
		Syncs:      rounded(t.syncs / n),
		PeakMiB:    math.Round(peak),
	})
	return nil
}

func rounded(value float64) float64 { return math.Round(value*1000) / 1000 }

func newClients(s *store, n int) []*client {
	clients := make([]*client, n)
	for i := range clients {
		clients[i] = newClient(s, i)
	}
	return clients
}

func disconnectAll(clients []*client) {
	for _, c := range clients {
		c.disconnect()
	}
}

// repeat lets the clients call op with the numbers from first on, until limit, the first error or the end of length. Unless
// the limit prevents it, each client makes at least one call. It returns the times of the calls.
func repeat(clients []*client, op operation, first, limit int, length time.Duration) ([]time.Duration, error) {
	var (
		taken   atomic.Int64
		failure atomic.Pointer[error]
		running sync.WaitGroup
	)
	latencies, end := make([][]time.Duration, len(clients)), time.Now().Add(length)
	for k, c := range clients {
		running.Go(func() {
			for began := time.Now(); failure.Load() == nil; {
				i := first + int(taken.Add(1)) - 1
				if i >= limit {
					return
				}
				op(c, i)
				if c.err != nil {
					failure.CompareAndSwap(nil, &c.err)
				}
				now := time.Now()
				latencies[k] = append(latencies[k], now.Sub(began))
				if now.After(end) {
					return
				}
				began = now
			}
		})
	}
	running.Wait()
	if err := failure.Load(); err != nil {
		return nil, *err
	}
	return slices.Concat(latencies...), nil
}
