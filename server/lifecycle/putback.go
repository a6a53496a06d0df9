package lifecycle

import (
	"context"
	"time"

	rules "cairn/s3api/rules/lifecycle"
	"cairn/storage"
	"cairn/storage/base/worker"
)

// A multipart object is moved to another class part by part, and its class changes last. If the rules change in the
// meantime, the class stays the same, but the parts that were already moved are stored where the other class has its
// data, which may be in a single zone. So they are moved back. This does not depend on any rule. The list of parts to
// move back is only in memory, and is lost if the node stops.

// interrupt records a transition that will not continue.
func (w *Worker) interrupt(m *move) {
	if m.part > 0 && m.action.What == rules.Transition && !m.back {
		m.back = true
		w.putBack(m)
	}
}

// putBack schedules the parts of a version to be moved back, after a pause, to where the version's class has its data.
func (w *Worker) putBack(m *move) {
	m.part = 0
	w.interrupted, w.backAt = append(w.interrupted, m), time.Now().Add(w.cfg.BackoffMin)
}

// resume adds the interrupted moves to the queue when they are due.
func (w *Worker) resume() {
	if len(w.interrupted) > 0 && !time.Now().Before(w.backAt) {
		w.queue, w.interrupted = append(w.interrupted, w.queue...), nil
	}
}

// wentBack handles the result of one step of moving parts back.
func (w *Worker) wentBack(ctx context.Context, m *move, o outcome, err error) {
	switch o {
	case moved: // all parts have been moved back, or the version no longer exists
	case partly: // it stays in the queue
	default:
		if err != nil {
			worker.Fail(ctx, err)
			w.cfg.Logger.Warn("failed to move parts back after interrupted transition, will retry", "bucket", m.bucket.Name, "key", string(m.key), "err", err)
		}
		w.putBack(m)
	}
}

// classOf returns the class that a version's attributes name.
func classOf(class string) storage.StorageClass {
	if class == "" {
		return storage.Standard
	}
	return storage.StorageClass(class)
}
