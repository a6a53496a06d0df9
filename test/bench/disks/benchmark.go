//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"
)

// benchmark runs scenarios and collects their samples.
type benchmark struct {
	*options
	content *content
	parity  map[string]int // by scenario: MinIO gets as many parity shards as cairn has chosen
	report  report
}

func (b *benchmark) run(ctx context.Context, p product, sc scenario) (err error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	s := &store{product: p, content: b.content, parity: cmp.Or(b.parity[sc.name], 2), abort: abort}
	if s.log, err = os.OpenFile(filepath.Join(b.Out, p.name()+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
		return err
	}
	defer s.log.Close()
	if s.drives, err = startDrives(b.Disks, sc.fast, sc.mebibytes); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.open(ctx, sc.nodes); err != nil {
		return s.withLog(err)
	}
	b.parity[sc.name] = s.parity
	for _, r := range sc.rows {
		result, err := r.run(ctx, s)
		if errors.Is(err, errNotApplicable) {
			continue
		} else if err != nil {
			return s.withLog(fmt.Errorf("%s: %w", r.name, err))
		}
		result.row, result.unit, result.product, result.scheme = r.name, r.unit, p.name(), fmt.Sprintf("%d+%d", s.data, s.parity)
		b.report.samples = append(b.report.samples, result)
		log.Printf("%-45s %7.1f %s", r.name, result.rate(), r.unit)
	}
	return nil
}

// measure times work, and counts what it costs the disks and the servers.
func (s *store) measure(work func() error) (sample, error) {
	before, err := s.usage()
	if err != nil {
		return sample{}, err
	}
	began := time.Now()
	if err := work(); err != nil {
		return sample{}, err
	}
	took := time.Since(began)
	result, err := s.usage()
	result.add(before.counters, -1)
	result.took, result.cpu, result.disks = took, result.cpu-before.cpu, s.drives.Slow
	return result, err
}

func (s *store) usage() (sum sample, err error) {
	for _, p := range s.servers {
		cpu, peakKiB, err := processUsage(p.Pid)
		if err != nil {
			return sum, err
		}
		sum.cpu, sum.peakKiB = sum.cpu+cpu, sum.peakKiB+peakKiB
	}
	sum.counters, err = s.drives.counters()
	return sum, err
}

// settle waits for the background work that follows a start or a row: until the disks are nearly idle, for up to 5 s.
func (s *store) settle(ctx context.Context) error {
	s.client.closeIdle()
	if err := s.drives.sync(); err != nil {
		return err
	}
	for i := 0; i < 20 && ctx.Err() == nil; i++ {
		idle, err := s.measure(func() error { time.Sleep(250 * time.Millisecond); return nil })
		if err != nil || idle.utilization() < 0.05 {
			return err
		}
	}
	return context.Cause(ctx)
}
