//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"cairn/test/testkit/wan"
)

const mebibyte = 1 << 20

// row is a line of the table. Its measurement begins with links that have no delay or limit.
type row struct {
	name    string
	measure func(context.Context, *store) (cell string, err error)
}

func rows() []row {
	const ms = time.Millisecond
	return []row{
		{"Idle", idleTraffic},
		{"Rebuilding a zone", rebuildTraffic},
		parallelGets(100), parallelGets(20),
		upload(5, 100*ms, 24), upload(10, 20*ms, 80), upload(100, 100*ms, 320), upload(1000, ms, 512), upload(1000, 100*ms, 512),
		{"One far zone", farZoneLatency},
	}
}

func randomBytes(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func timed(operation func() error) (time.Duration, error) {
	begin := time.Now()
	err := operation()
	return time.Since(begin), err
}

// putMany writes the objects prefix0, prefix1 and so on through the first zone.
func putMany(ctx context.Context, s *store, prefix string, count int, body []byte) error {
	for i := range count {
		if err := s.put(ctx, 0, fmt.Sprint(prefix, i), body); err != nil {
			return err
		}
	}
	return nil
}

func idleTraffic(_ context.Context, s *store) (string, error) {
	const sample, month = time.Minute, 30 * 24 * time.Hour
	s.setLinks(0, 2*time.Millisecond)
	time.Sleep(90 * time.Second) // until the placement groups from before the other nodes joined are gone
	before := s.network.Bytes()
	time.Sleep(sample)
	return fmt.Sprintf("%.1f GB a month", float64(s.network.Bytes()-before)*float64(month/sample)/1e9), nil
}

// rebuildTraffic counts everything between the return of a zone and the end of its repair.
func rebuildTraffic(ctx context.Context, s *store) (string, error) {
	const count, size, absent = 24, 8 * mebibyte, zones - 1
	if s.product != cairn {
		return "not measured", nil
	}
	s.setLinks(0, 2*time.Millisecond)
	s.stopZone(absent, syscall.SIGTERM)
	err := putMany(ctx, s, "rebuild", count, randomBytes(size))
	before := s.network.Bytes()
	if err := errors.Join(err, s.startZone(absent)); err != nil {
		return "", err
	}
	if err := retry(ctx, func() error { return s.checkComplete(ctx) }); err != nil {
		return "", err
	}
	const rebuilt = count * size * 2 / 3 // two shards, each a third of the object
	return fmt.Sprintf("%.2f bytes for each byte", float64(s.network.Bytes()-before)/rebuilt), nil
}

func parallelGets(mbit float64) row {
	const count, size = 32, 8 * mebibyte
	return row{fmt.Sprintf("%d GETs, %v Mbit/s", count, mbit), func(ctx context.Context, s *store) (string, error) {
		body, prefix := randomBytes(size), fmt.Sprint("get", mbit, "-")
		if err := putMany(ctx, s, prefix, count, body); err != nil {
			return "", err
		}
		time.Sleep(2 * time.Second)
		s.setLinks(mbit, 20*time.Millisecond)
		before := s.network.Bytes()
		took, err := timed(func() error {
			var clients sync.WaitGroup
			errs := make([]error, count)
			for i := range errs {
				clients.Go(func() { errs[i] = s.get(ctx, 0, fmt.Sprint(prefix, i), body) })
			}
			clients.Wait()
			return errors.Join(errs...)
		})
		const minimum = count * size / 3 // a zone has two of the three shards that a read needs
		return fmt.Sprintf("%.1f s, %.2f times the minimum", took.Seconds(), float64(s.network.Bytes()-before)/minimum), err
	}}
}

// upload compares aws-cli's time with the longer of two: what the links need, and the same upload without their limits.
func upload(mbit float64, roundTrip time.Duration, mebibytes int) row {
	name := fmt.Sprintf("`aws s3 cp`, %v Mbit/s, %d ms", mbit, roundTrip.Milliseconds())
	return row{name, func(ctx context.Context, s *store) (string, error) {
		body, path := randomBytes(mebibytes*mebibyte), filepath.Join(s.dir, "file")
		if err := os.WriteFile(path, body, 0o600); err != nil {
			return "", err
		}
		copyFile := func() error {
			cmd := s.command(ctx, 0, "aws", "--endpoint-url", endpoint, "s3", "cp", "--only-show-errors", path, "s3://"+bucket+"/file")
			cmd.Stderr = os.Stderr
			return cmd.Run()
		}
		unlimited, err := timed(copyFile)
		if err != nil {
			return "", err
		}
		s.setLinks(mbit, roundTrip)
		took, err := timed(copyFile)
		if err != nil {
			return "", err
		}
		s.setLinks(0, 0)
		linkSeconds := float64(8*len(body)) * 2 / 3 / (mbit * 1e6) // each link carries two shards
		share := max(linkSeconds, unlimited.Seconds()) / took.Seconds()
		return fmt.Sprintf("%.1f s, %.0f%%", took.Seconds(), 100*share), s.get(ctx, 1, "file", body)
	}}
}

// farZoneLatency moves the first zone 100 ms away. The other rows have their clients there, so it is likely to lead.
func farZoneLatency(ctx context.Context, s *store) (string, error) {
	const count, near = 30, 1
	large, small := randomBytes(mebibyte), randomBytes(16000)
	if err := putMany(ctx, s, "far", count, large); err != nil {
		return "", err
	}
	s.setLinks(0, 2*time.Millisecond)
	s.network.SetBetween(s.hosts[:1], s.hosts[1:], wan.Conditions{Delay: 50 * time.Millisecond})
	var gets, puts []time.Duration
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end) || len(gets) < count; time.Sleep(100 * time.Millisecond) {
		i := len(gets) % count
		get, getErr := timed(func() error { return s.get(ctx, near, fmt.Sprint("far", i), large) })
		put, putErr := timed(func() error { return s.put(ctx, near, fmt.Sprint("small", i), small) })
		if err := errors.Join(getErr, putErr); err != nil {
			return "", err
		}
		gets, puts = append(gets, get), append(puts, put)
	}
	percentile90 := func(all []time.Duration) int64 {
		return slices.Sorted(slices.Values(all[len(all)-count:]))[count*9/10-1].Milliseconds()
	}
	return fmt.Sprintf("GET %d ms, PUT %d ms", percentile90(gets), percentile90(puts)), nil
}
