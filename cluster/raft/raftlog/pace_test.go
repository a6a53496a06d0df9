package raftlog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/test/testkit/bubble"
)

// TestFlushesPauseOnlyWithTimeToSpare flushes 2 MB after different idle times. In a bubble, only pauses take time.
func TestFlushesPauseOnlyWithTimeToSpare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, err := OpenEngine(EngineOptions{FS: vfs.NewMem(), Dir: "db", DisableWAL: true, MemTableBytes: 8 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		noise, rows := rand.NewChaCha8([32]byte{}), 0
		flush := func() time.Duration {
			value := make([]byte, 1000)
			for range 2000 {
				rows++
				noise.Read(value)
				if err := e.DB().Set(fmt.Appendf(nil, "%08d", rows), value, pebble.NoSync); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			if err := e.DB().Flush(); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		for _, c := range []struct{ idle, least, most time.Duration }{
			{time.Hour, 0, 0}, // the first table
			{0, 0, 0},
			{5 * tablePause, 5 * tablePause, 5 * tablePause},
			{0, 0, 0},
			{time.Hour, 12 * tablePause, 18 * tablePause},
		} {
			time.Sleep(c.idle)
			if took := flush(); took < c.least || took > c.most {
				t.Errorf("after %d rows and %v without tables, a flush took %v, want %v to %v", rows, c.idle, took, c.least, c.most)
			}
		}
	})
}

// TestPausesEnd checks that pauses end while engines take turns at writing tables, however long they were idle before.
func TestPausesEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		shared := NewCompactions(1)
		var engines [5]*Engine
		for i := range engines {
			e, err := OpenEngine(EngineOptions{FS: vfs.NewMem(), Dir: "db", Compactions: shared})
			if err != nil {
				t.Fatal(err)
			}
			defer e.Close()
			engines[i] = e
		}
		p := &shared.pacer
		table := func(e *Engine) time.Duration {
			began := time.Now()
			p.add(e, 1)
			p.pause()
			p.add(e, -1)
			return time.Since(began)
		}
		table(engines[0])
		time.Sleep(time.Hour)
		var paused time.Duration
		for i := range 2 * int(pauseBudgetMax/tablePause) {
			paused += table(engines[i%len(engines)])
		}
		if paused != pauseBudgetMax {
			t.Errorf("paused for %v, want %v", paused, pauseBudgetMax)
		}
	})
}

// A failed engine never closes its tables, which must not end the pauses of the others forever.
func TestPacerForgetsFailedEngine(t *testing.T) {
	e, err := OpenEngine(EngineOptions{FS: vfs.NewMem(), Dir: "db"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := e.fs.Create("db/999999.sst", vfs.WriteCategoryUnspecified); err != nil || len(e.pacer.tables) != 1 {
		t.Fatalf("%d engines write tables, %v", len(e.pacer.tables), err)
	}
	e.beginWriteStall()
	if e.Fail(errors.New("broken")); len(e.pacer.tables) != 0 || e.pacer.waiters != 0 {
		t.Error("the table or the stalled write of a failed engine still counts")
	}
}

func TestNothingPausesWhileACallerWaitsForAFlush(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := &Engine{pacer: &pacer{budget: pauseBudgetMax}, failed: make(chan struct{})}
		began, paused := time.Now(), make(chan struct{})
		go func() {
			defer close(paused)
			e.pacer.pause()
		}()
		synctest.Wait()
		err := e.DoUnpaced("flush", func(*pebble.DB) error {
			<-paused
			e.pacer.pause()
			return nil
		})
		if took := time.Since(began); err != nil || took != 0 {
			t.Errorf("the flush has returned %v after %v, want the running pause to end and no new one", err, took)
		}
		if e.pacer.pause(); time.Since(began) != tablePause {
			t.Errorf("afterwards, a pause takes %v, want %v", time.Since(began), tablePause)
		}
	})
}

func TestStalledWritesWaitForNoPause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e, err := OpenEngine(EngineOptions{FS: vfs.NewMem(), Dir: "db", DisableWAL: true, MemTableBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		e.pacer.budget = pauseBudgetMax
		began := time.Now()
		for row := range 5000 {
			if err := e.DB().Set(fmt.Appendf(nil, "%08d", row), make([]byte, 1000), pebble.NoSync); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("want writes that fill the memtables to wait for no pause, but they took %v", took)
		}
		if e.pacer.pause(); time.Since(began) != tablePause {
			t.Errorf("afterwards, a pause takes %v, want %v", time.Since(began), tablePause)
		}
	})
}
