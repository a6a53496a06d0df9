package drive

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func TestMeasureStaysAwayFromTheReserve(t *testing.T) {
	const reserve = 8 << 20
	for _, c := range []struct{ spare, size, want int64 }{{-1 << 20, 1 << 30, 0}, {30 << 20, 1 << 30, 0}, {100 << 20, 1 << 30, 8 << 20}, {1 << 30, 13 << 20, 12 << 20}} {
		m := newMem(t)
		cfg := small(m)
		cfg.ReserveBytes = reserve
		d := told(t, cfg)
		m.SetCapacity(m.Used() + reserve + c.spare)
		var read int64
		m.SetHook(func(op memfs.Op, path string) error {
			if strings.HasSuffix(path, probeName) && op == memfs.OpRead {
				read += measureBlock
			}
			return nil
		})
		_, err := d.Measure(t.Context(), c.size)
		if full := c.want == 0; read > c.want || full != errs.Is(err, errs.DriveFull) || !full && (err != nil || read == 0) {
			t.Errorf("%+v: the file had %d bytes: %v", c, read, err)
		}
	}
}

func TestMeasureLeavesNothingAfterAKillOrAnError(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	id, name := shardID(1, 1, 0), m.PathJoin(d.Dir(), probeName)
	testkit.Must(t, put(d, id, 1000))
	for failing := range 10 {
		var killed *memfs.Mem
		step, before := 0, m.Used()
		m.SetHook(func(_ memfs.Op, path string) error {
			if path == name {
				if step++; step == failing+1 {
					killed = m.KillClone()
					return syscall.ENOSPC
				}
			}
			return nil
		})
		if _, err := d.Measure(t.Context(), 2*measureBlock); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("step %d: %v, want the injected error", failing, err)
		}
		m.SetHook(nil)
		if left := max(m.Used(), killed.Used()) - before; left >= measureBlock {
			t.Errorf("step %d: %d bytes remain, want only the file of the probes", failing, left)
		}
		for _, after := range []*Drive{d, told(t, small(killed))} {
			holds(t, after, id, 1000)
			_, _, err := after.Probe(t.Context(), true)
			testkit.Must(t, err)
		}
	}
}

func TestMeasureEndsInTimeOnASlowDrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		d := told(t, small(m))
		m.Inject(memfs.Fault{Ops: memfs.OpSync | memfs.OpRead, Path: probeName, Delay: time.Second / 2})
		began := time.Now()
		got, err := d.Measure(t.Context(), 1<<30)
		if want := (Measurement{8 << 20, 8 << 20, time.Second / 2}); err != nil || got != want || time.Since(began) != 3*time.Second {
			t.Errorf("%+v, %v after %s, want %+v after 3s", got, err, time.Since(began), want)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := d.Measure(ctx, 1<<30); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v, want it to end with its context", err)
		}
	})
}
