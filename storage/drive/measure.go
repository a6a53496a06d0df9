package drive

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"os"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/drive/vfsx"
)

const (
	measureBlock   = 4 << 20
	measureSyncs   = 16
	measureTimeMax = time.Second // of each phase
	measureShare   = 10          // the file takes at most one part in this many of the space above the reserve
)

// Measurement is the speed of a drive.
type Measurement struct {
	WriteRate, ReadRate int64         // bytes per second, sequentially
	Sync                time.Duration // of a small write with its sync
}

// Measure writes and reads a temporary file of at most size bytes. It returns DriveFull if there is little space above
// the reserve. An error does not fail the drive.
func (d *Drive) Measure(ctx context.Context, size int64) (Measurement, error) {
	for !d.probes.busy.CompareAndSwap(false, true) { // probes pause meanwhile, or they would find the drive slow
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			return Measurement{}, ctx.Err()
		}
	}
	defer d.probes.busy.Store(false)
	if err := d.enter(); err != nil {
		return Measurement{}, err
	}
	defer d.gate.Leave()
	if !d.canSpare(measureBlock) {
		return Measurement{}, errs.New(errs.DriveFull, "", "", "it has too little free space for a test file")
	}
	// The file takes the name of the probes' file, so that the next probe replaces what a crash leaves.
	d.probes.close()
	d.probes.file = nil
	name := d.fs.PathJoin(d.dir, probeName)
	if err := d.fs.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return Measurement{}, err
	}
	f, err := d.fs.CreateFile(name)
	if err != nil {
		return Measurement{}, err
	}
	defer f.Close()
	// The first large write needs the name to bypass the cache. Without a name, the file ends with the process.
	_, err = f.WriteV(0, [][]byte{make([]byte, LargeProbe)})
	if err = errors.Join(err, d.fs.Remove(name)); err != nil {
		return Measurement{}, err
	}
	return d.measureFile(ctx, f, size)
}

func (d *Drive) canSpare(size int64) bool {
	free, reserve, err := d.Space()
	return err == nil && size <= (free-reserve)/measureShare
}

func (d *Drive) measureFile(ctx context.Context, f vfsx.File, size int64) (m Measurement, err error) {
	random, got := make([]byte, measureBlock), make([]byte, measureBlock)
	_, _ = rand.Read(random) // never fails
	// A file system can neither compress nor deduplicate these blocks.
	block := func(i int64) []byte {
		for page := 0; page < measureBlock; page += 4096 {
			binary.LittleEndian.PutUint64(random[page:], uint64(i))
		}
		return random
	}
	write := func(off int64, b []byte) error {
		if _, err := f.WriteV(off, [][]byte{b}); err != nil {
			return err
		}
		return f.SyncData()
	}
	blocks, each, err := timePhase(ctx, func(i int64) (bool, error) {
		err, next := write(i*measureBlock, block(i)), (i+2)*measureBlock
		return next <= size && d.canSpare(next), err
	})
	if m.WriteRate = blockRate(each); err != nil {
		return m, err
	}
	f.Forget(0, blocks*measureBlock)
	_, each, err = timePhase(ctx, func(i int64) (bool, error) {
		_, err := f.ReadAt(got, i*measureBlock)
		if err == nil && !bytes.Equal(got, block(i)) {
			err = errs.New(errs.Corrupt, "", "", "it returned other data than was written")
		}
		return i+1 < blocks, err
	})
	if m.ReadRate = blockRate(each); err != nil {
		return m, err
	}
	_, m.Sync, err = timePhase(ctx, func(i int64) (bool, error) {
		return i+1 < measureSyncs, write(i*probeBytes, random[:probeBytes])
	})
	return m, err
}

// timePhase repeats step for at most measureTimeMax, and returns the number of steps and their average duration.
func timePhase(ctx context.Context, step func(i int64) (more bool, err error)) (steps int64, each time.Duration, err error) {
	for began := time.Now(); ctx.Err() == nil; {
		more, err := step(steps)
		steps++
		if took := time.Since(began); !more || err != nil || took >= measureTimeMax {
			return steps, took / time.Duration(steps), err
		}
	}
	return 0, 0, ctx.Err()
}

func blockRate(each time.Duration) int64 {
	if each <= 0 {
		return 0
	}
	return int64(measureBlock / each.Seconds())
}
