package limits

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"cairn/s3api/rules/limit"
	"cairn/server/limits/quota"
	"cairn/server/status"
	"cairn/storage/topology"
)

const (
	// WatchInterval is the interval of a Watcher.
	WatchInterval = 30 * time.Second
	alarmShare    = 0.9
	alarmsMax     = 20 // one more alarm stands for the rest
)

// Watcher is the worker that finds problems with quotas. Only one node compares them with the usage.
type Watcher struct {
	Service     *Service
	Enforcer    *quota.Enforcer
	LeadsSystem func() bool

	entries []entry // with quotas
	mark    uint64  // of the configuration from which they were read
	loaded  bool

	mu       sync.Mutex
	full     []status.Trouble
	degraded bool
}

// Name implements worker.Worker.
func (*Watcher) Name() string { return "quotas" }

// Step implements worker.Worker.
func (w *Watcher) Step(ctx context.Context) (_ int64, _ bool, err error) {
	var full []status.Trouble
	if w.LeadsSystem() {
		full, err = w.findFull(ctx)
	} else if w.loaded { // keep the alarms for one more step, until the new leader has found them
		full, w.entries, w.loaded = w.full, nil, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.degraded = w.Enforcer.Sweep(); err == nil {
		w.full = full
	}
	return 0, false, err
}

func (w *Watcher) findFull(ctx context.Context) (full []status.Trouble, err error) {
	if mark, leased := w.Service.Meta.ConfigMark(); !w.loaded || !leased || mark != w.mark {
		all, err := w.Service.storageEntries(ctx)
		if err != nil {
			return nil, err
		}
		w.entries = slices.DeleteFunc(all, func(e entry) bool { return e.Limit("size") == 0 && e.Limit("objects") == 0 })
		w.mark, w.loaded = mark, true
	}
	usage, err := w.Service.usage(ctx, w.entries)
	if err != nil {
		return nil, err
	}
	quotas := new(limit.Set).Fields()[:2] // to have all permitted buckets is no problem
	for i := range w.entries {
		l := w.entries[i].withUsage(usage)
		at := slices.IndexFunc(quotas, func(f limit.Field) bool {
			return l.Limit(f.Name) != 0 && float64(l.Used[f.Name]) >= alarmShare*float64(l.Limit(f.Name))
		})
		if at < 0 {
			continue
		}
		if len(full) == alarmsMax {
			return append(full, status.Trouble{Name: "quota", Subject: "others", Text: "'cairn limits' shows all quotas with their usage"}), nil
		}
		f := quotas[at]
		full = append(full, status.Trouble{Name: "quota", Subject: l.Kind + "/" + l.Name, Text: fmt.Sprintf(
			"The usage is %s, and uploads above the quota are rejected. Delete objects, or raise it with 'cairn limits set --%s %s --%s LIMIT'",
			l.Describe(f), l.Kind, topology.ShellArgument(l.Name), f.Name)})
		full[len(full)-1].Text = status.WithHistoryAdvice(full[len(full)-1].Text, l.Used["history"])
	}
	return full, nil
}

// Troubles returns the findings of the last step, without the node's name.
func (w *Watcher) Troubles() []status.Trouble {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.degraded {
		return w.full
	}
	return append(slices.Clip(w.full), status.Trouble{Name: "quota-unknown",
		Text: "Quotas can be exceeded, and some uploads get 503. Bring back the nodes and drives that 'cairn status' shows as down or slow"})
}
