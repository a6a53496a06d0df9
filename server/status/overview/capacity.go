package overview

import (
	"context"
	"encoding/json"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// CapacityForecaster is the worker that records for a week how much space of the drives was used, to estimate when they
// will be full. Every node does this with what it learns about all drives, so that any of them can report it, no matter
// which one leads.
type CapacityForecaster struct {
	Topology func() *topology.Topology
	Spaces   func() *placement.Spaces
	Now      func() time.Time
	File     repair.Progress // up to CapacityFileBytesMax
	mu       struct {
		sync.Mutex
		loaded bool
		taken  []usageSample // oldest first
	}
}

// usageSample is the used space at one time.
type usageSample struct {
	At     int64            `json:"at"` // Unix, seconds
	Drives uint64           `json:"drives"`
	Moving bool             `json:"moving,omitempty"` // data was being moved, and was on two drives meanwhile
	Used   map[string]int64 `json:"used"`             // bytes, by area.key
}

// area is the drives that fill together: those of a zone or, once classes are assigned to media, of one medium in it.
type area struct{ zone, medium string }

func areaOf(t *topology.Topology, d topology.Drive) area {
	return area{string(d.Zone), string(t.Protection.Pool(d.Label.Medium()))}
}

func (a area) key() string {
	if a.medium == "" {
		return a.zone
	}
	return a.zone + "/" + a.medium
}

// Limits of a CapacityForecaster.
const (
	CapacityInterval     = 10 * time.Minute // between its steps
	CapacityFileBytesMax = 1 << 20          // of its file; some 300 records with a hundred zones are smaller
)

const (
	day             = 24 * time.Hour // of older records, one an hour is kept
	sampleRetention = 7 * day
	sampleSpanMin   = time.Hour // no estimate before that
)

// Name implements worker.Worker.
func (*CapacityForecaster) Name() string { return "room" }

// Step implements worker.Worker.
func (w *CapacityForecaster) Step(context.Context) (int64, bool, error) {
	t, spaces := w.Topology(), w.Spaces()
	if spaces == nil {
		return 0, false, nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.load()
	now := w.Now()
	if n := len(w.mu.taken); n > 0 && topology.Ago(time.Unix(w.mu.taken[n-1].At, 0), now) < CapacityInterval/2 {
		return 0, false, nil
	}
	w.mu.taken = downsample(append(w.mu.taken, sampleUsage(t, *spaces, now)), now)
	b, err := json.Marshal(w.mu.taken)
	if err == nil {
		err = w.File.Save(b)
	}
	return 1, false, err
}

func (w *CapacityForecaster) load() {
	if w.mu.loaded {
		return
	}
	w.mu.loaded = true
	if b, err := w.File.Load(); err != nil || json.Unmarshal(b, &w.mu.taken) != nil {
		w.mu.taken = nil // start over
	}
	w.mu.taken = slices.DeleteFunc(w.mu.taken, func(s usageSample) bool { return s.At > w.Now().Unix() })
}

func sampleUsage(t *topology.Topology, spaces placement.Spaces, now time.Time) usageSample {
	s := usageSample{At: now.Unix(), Used: map[string]int64{}, Moving: len(plan.NeedReencoding(t)) > 0}
	drives := fnv.New64a()
	for _, d := range t.SortedDrives() {
		if space := spaces[d.ID]; space.Total > 0 && d.State == topology.DriveActive && d.HoldsShards() {
			a := areaOf(t, d)
			s.Used[a.key()] += space.Total - space.Free - space.Headroom
			drives.Write(append(d.ID[:], a.medium...))
		}
	}
	s.Drives = drives.Sum64()
	for _, pg := range t.PGs {
		s.Moving = s.Moving || slices.ContainsFunc(pg.DirtySince, func(e storage.Epoch) bool { return e != 0 })
	}
	return s
}

// downsample removes records that are too old, or too close together.
func downsample(all []usageSample, now time.Time) []usageSample {
	last := int64(0)
	return slices.DeleteFunc(all, func(s usageSample) bool {
		age := now.Sub(time.Unix(s.At, 0))
		if age > sampleRetention || age > day && s.At-last < int64((time.Hour-CapacityInterval/2).Seconds()) {
			return true
		}
		last = s.At
		return false
	})
}

// TimeToFull returns when the area that will be full first has no free space left, at the rate of the last day or week,
// whichever is faster. It returns nil if that is not known or nothing was added.
func (w *CapacityForecaster) TimeToFull() *status.CapacityForecast {
	t, spaces := w.Topology(), w.Spaces()
	if spaces == nil {
		return nil
	}
	free, coarse := map[area]int64{}, map[area]int64{}
	for _, d := range t.SortedDrives() {
		if s := (*spaces)[d.ID]; s.Total > 0 && d.State == topology.DriveActive && d.HoldsShards() {
			free[areaOf(t, d)] += s.ForClients()
			coarse[areaOf(t, d)] += min(s.Total/100, s.Free/8) // see placement.Space.Like
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.load()
	now := w.Now()
	var first *status.CapacityForecast
	for a, bytes := range free {
		for _, window := range []time.Duration{day, sampleRetention} {
			grown, over := usageGrowth(w.mu.taken, a.key(), now.Add(-window))
			if over < sampleSpanMin || grown <= 2*coarse[a] {
				continue
			}
			rate := float64(grown) / over.Seconds()
			left := min(float64(bytes)/rate, forecastMax.Seconds())
			until := now.Add(time.Duration(left * float64(time.Second))).UTC().Truncate(time.Minute)
			if first == nil || until.Before(first.Until) {
				first = &status.CapacityForecast{Until: until, Zone: a.zone, Medium: a.medium, Free: bytes, PerDay: int64(rate * day.Seconds())}
			}
		}
	}
	return first
}

// usageGrowth returns how much the used space of an area has grown since a given time, and how long that took. It
// counts only intervals in which the drives stayed the same and no data was moved.
func usageGrowth(all []usageSample, key string, since time.Time) (bytes int64, over time.Duration) {
	for i := 1; i < len(all); i++ {
		a, b := &all[i-1], &all[i]
		if a.At >= since.Unix() && a.Drives == b.Drives && !a.Moving && !b.Moving {
			bytes, over = bytes+b.Used[key]-a.Used[key], over+time.Duration(b.At-a.At)*time.Second
		}
	}
	return bytes, over
}
