//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// calibrate measures one simulated disk with direct I/O through its file system, for a comparison with data sheets.
func calibrate(ctx context.Context) (err error) {
	const fileBytes, run, block = 512 * mib, 16 * mib, 4 * kib
	d, err := startDrives(1, 0, 1000)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	f, err := os.OpenFile(filepath.Join(d.mountPoint(0), "file"), os.O_RDWR|os.O_CREATE|unix.O_DIRECT, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	aligned, err := unix.Mmap(-1, 0, run, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return err
	}
	defer unix.Munmap(aligned)
	writeAndSync := func(p []byte, offset int64) (int, error) {
		n, err := f.WriteAt(p, offset)
		return n, errors.Join(err, unix.Fdatasync(int(f.Fd())))
	}
	sequential := func(i int) int { return i }
	random := func(int) int { return rand.IntN(fileBytes / block) }
	s := &store{drives: d}
	printHeader(os.Stdout, "Access", "Rate", "Seeks for each", "Flushes for each")
	for _, c := range []struct {
		name, unit         string
		count, size, depth int
		transfer           func([]byte, int64) (int, error)
		position           func(i int) int
	}{
		{"Sequential write", megabytes, fileBytes / run, run, 1, f.WriteAt, sequential},
		{"Sequential read", megabytes, fileBytes / run, run, 1, f.ReadAt, sequential},
		{"Random 4 KiB read", operations, 200, block, 1, f.ReadAt, random},
		{"Random 4 KiB read, 16 queued", operations, 200, block, 16, f.ReadAt, random},
		{"Random 4 KiB write, 16 queued", operations, 200, block, 16, f.WriteAt, random},
		{"Overwrite 4 KiB and sync", operations, 200, block, 1, writeAndSync, sequential},
		{"Append 4 KiB and sync", operations, 50, block, 1, writeAndSync, func(i int) int { return fileBytes/block + i }},
	} {
		result, err := s.requests(ctx, c.count, c.size, c.depth, func(i int) error {
			_, err := c.transfer(aligned[:c.size], int64(c.position(i)*c.size))
			return err
		})
		if err := errors.Join(err, d.sync()); err != nil {
			return err
		}
		result.unit = c.unit
		fmt.Printf("| %s | %.0f %s | %.1f | %.1f |\n", c.name, result.rate(), c.unit, float64(result.Seeks)/float64(c.count), float64(result.Flushes)/float64(c.count))
	}
	return nil
}
