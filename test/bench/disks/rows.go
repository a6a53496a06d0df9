//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	megabytes  = "MB/s"
	operations = "op/s"

	rebuildTimeMax = 15 * time.Second
)

var errNotApplicable = errors.New("the row does not apply to this store")

// scenario is a new store and the rows that are measured on it, in order.
type scenario struct {
	name        string
	nodes, fast int
	mebibytes   int // written to the hard disks, approximately
	rows        []row
}

type row struct {
	name, unit string
	run        workload
}

// workload measures a row. It uploads the objects that it needs, unless an earlier row has done so.
type workload func(context.Context, *store) (sample, error)

func scenarios() []scenario {
	var (
		large  = dataset{prefix: "large", count: 16, size: 64 * mib, clients: 8}
		fewer  = dataset{prefix: "fewer", count: 8, size: 64 * mib, clients: 8}
		alone  = dataset{prefix: "alone", count: 3, size: 64 * mib, clients: 1}
		parts  = dataset{prefix: "parts", count: 2, size: 256 * mib, clients: 1, multipart: true}
		medium = dataset{prefix: "medium", count: 200, size: mib, clients: 8}
		small  = dataset{prefix: "small", count: 300, size: 16 * kib, clients: 8}
		single = dataset{prefix: "single", count: 60, size: 16 * kib, clients: 1}
	)
	return []scenario{
		{name: "large objects", mebibytes: 4000, nodes: 1, rows: []row{
			{"PUT 64 MiB, 8 clients", megabytes, put(large)},
			{"PUT 64 MiB, 1 client", megabytes, put(alone)},
			{"PUT 256 MiB in parts", megabytes, put(parts)},
			{"GET 64 MiB, 1 client", megabytes, get(large, 4, 1)},
			{"GET 64 MiB, 8 clients", megabytes, get(large, 16, 8)},
			{"GET 256 MiB in parts", megabytes, get(parts, 2, 1)},
			{"Mixed 64 MiB, 8 clients", megabytes, mixed(large, 4)},
			{"Rebuilding a drive", megabytes, rebuild(large)},
		}},
		{name: "small objects", mebibytes: 800, nodes: 1, rows: []row{
			{"PUT 1 MiB, 8 clients", operations, put(medium)},
			{"PUT 16 KiB, 8 clients", operations, put(small)},
			{"PUT 16 KiB, 1 client", operations, put(single)},
			{"GET 1 MiB, 8 clients", operations, get(medium, 200, 8)},
			{"GET 16 KiB, 8 clients", operations, get(small, 300, 8)},
			{"Mixed 1 MiB, 8 clients", operations, mixed(medium, 60)},
			{"DELETE 16 KiB, 8 clients", operations, remove(small)},
			{"DELETE 1 MiB and reclaim space", megabytes, reclaim(medium)},
		}},
		{name: "metadata on fast drives", mebibytes: 200, nodes: 1, fast: 3, rows: []row{
			{"Fast metadata: PUT 16 KiB, 8 clients", operations, put(small)},
			{"Fast metadata: PUT 16 KiB, 1 client", operations, put(single)},
		}},
		{name: "three nodes", mebibytes: 1300, nodes: 3, rows: []row{
			{"Three nodes: PUT 64 MiB, 8 clients", megabytes, put(fewer)},
			{"Three nodes: GET 64 MiB, 8 clients", megabytes, get(fewer, 8, 8)},
			{"Three nodes: PUT 16 KiB, 8 clients", operations, put(small)},
			{"Three nodes: GET 16 KiB, 8 clients", operations, get(small, 300, 8)},
		}},
	}
}

// requests measures count requests for objects of the given size.
func (s *store) requests(ctx context.Context, count, size, clients int, send func(i int) error) (sample, error) {
	result, err := s.measure(func() error { return parallel(ctx, count, clients, send) })
	result.operations, result.bytes = count, int64(count)*int64(size)
	return result, err
}

// stored returns the objects of d in a fixed random order. They are in the store, but not in the page cache.
func (s *store) stored(ctx context.Context, d dataset) ([]object, error) {
	if !s.uploaded[d] {
		if _, err := put(d)(ctx, s); err != nil {
			return nil, err
		}
	}
	objects := slices.Clone(s.content.objects(d))
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(objects), func(i, j int) { objects[i], objects[j] = objects[j], objects[i] })
	return objects, errors.Join(s.settle(ctx), s.drives.dropCache())
}

func put(d dataset) workload {
	return func(ctx context.Context, s *store) (sample, error) {
		objects := s.content.objects(d)
		if err := s.settle(ctx); err != nil {
			return sample{}, err
		}
		s.uploaded[d] = true
		return s.requests(ctx, d.count, d.size, d.clients, func(i int) error { return s.client.put(ctx, objects[i]) })
	}
}

func get(d dataset, count, clients int) workload {
	return func(ctx context.Context, s *store) (sample, error) {
		objects, err := s.stored(ctx, d)
		if err != nil {
			return sample{}, err
		}
		return s.requests(ctx, count, d.size, clients, func(i int) error { return s.client.get(ctx, objects[i]) })
	}
}

// mixed alternates between reading objects of d and writing new ones.
func mixed(d dataset, pairs int) workload {
	return func(ctx context.Context, s *store) (sample, error) {
		added := s.content.objects(dataset{prefix: "mixed", count: pairs, size: d.size})
		objects, err := s.stored(ctx, d)
		if err != nil {
			return sample{}, err
		}
		return s.requests(ctx, 2*pairs, d.size, d.clients, func(i int) error {
			if i%2 == 0 {
				return s.client.get(ctx, objects[i/2])
			}
			return s.client.put(ctx, added[i/2])
		})
	}
}

func remove(d dataset) workload {
	return func(ctx context.Context, s *store) (sample, error) {
		objects, err := s.stored(ctx, d)
		if err != nil {
			return sample{}, err
		}
		return s.requests(ctx, d.count, d.size, d.clients, func(i int) error { return s.client.delete(ctx, objects[i]) })
	}
}

// shardBytes returns the space that shards use on the first n drives.
func (s *store) shardBytes(n int) (sum int64, err error) {
	for i := range n {
		used, walkErr := usedBytes(filepath.Join(s.drives.mountPoint(i), s.product.dataDir()))
		sum, err = sum+used, errors.Join(err, walkErr)
	}
	return sum, err
}

// reclaim deletes seven of eight objects, and waits until nine tenths of their space are free and the disks are idle.
func reclaim(d dataset) workload {
	return func(ctx context.Context, s *store) (sample, error) {
		if _, ok := s.product.(minio); ok {
			return sample{}, errNotApplicable // it empties its trash directory minutes later
		}
		objects, err := s.stored(ctx, d)
		if err != nil {
			return sample{}, err
		}
		s.stop(syscall.SIGTERM) // cairn compacts only sealed extents, and a restart seals them
		if err := s.start(ctx); err != nil {
			return sample{}, err
		}
		before, err := s.shardBytes(s.drives.Slow)
		if err := errors.Join(err, s.settle(ctx)); err != nil {
			return sample{}, err
		}
		kept, deleted := objects[:d.count/8], objects[d.count/8:]
		size := int64(len(deleted) * d.size)
		goal := before - size*int64(s.data+s.parity)/int64(s.data)*9/10
		result, err := s.measure(func() error {
			if err := parallel(ctx, len(deleted), d.clients, func(i int) error { return s.client.delete(ctx, deleted[i]) }); err != nil {
				return err
			}
			return errors.Join(retry(ctx, func() error {
				used, err := s.shardBytes(s.drives.Slow)
				if used > goal {
					return fmt.Errorf("the shards still use %d of %d bytes", used, before)
				}
				return err
			}), s.settle(ctx))
		})
		if err != nil {
			return sample{}, err
		}
		result.operations, result.bytes = len(deleted), size
		return result, parallel(ctx, len(kept), d.clients, func(i int) error { return s.client.get(ctx, kept[i]) })
	}
}

// rebuild empties the first drive, and measures how fast its shards return. It starts at a tenth of them, which omits
// the time until the store notices the drive, and ends at nine tenths or after rebuildTimeMax.
func rebuild(d dataset) workload {
	return func(ctx context.Context, s *store) (sample, error) {
		objects, err := s.stored(ctx, d)
		if err != nil {
			return sample{}, err
		}
		s.stop(syscall.SIGTERM)
		total, err := s.shardBytes(1)
		if err := errors.Join(err, s.drives.erase(0), s.drives.dropCache(), s.product.start(ctx, s)); err != nil {
			return sample{}, err
		}
		var rebuilt int64
		await := func(done func() bool) error {
			return retry(ctx, func() (err error) {
				if rebuilt, err = s.shardBytes(1); err == nil && !done() {
					err = fmt.Errorf("the drive has only %d of %d bytes", rebuilt, total)
				}
				return err
			})
		}
		if err := await(func() bool { return rebuilt > total/10 }); err != nil {
			return sample{}, err
		}
		first, began := rebuilt, time.Now()
		if first > total*3/4 {
			return sample{}, fmt.Errorf("%d of %d bytes were rebuilt before the measurement began: use more objects", first, total)
		}
		result, err := s.measure(func() error {
			return await(func() bool { return rebuilt > total*9/10 || time.Since(began) > rebuildTimeMax })
		})
		result.bytes = rebuilt - first
		return result, errors.Join(err, s.client.get(ctx, objects[0]))
	}
}
