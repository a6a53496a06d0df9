package multiraft

import (
	"slices"
	"time"
)

// KeptClock is what a node remembers about the time while it is off. The zero value means that it remembers nothing.
type KeptClock struct {
	SureMS int64  `json:"sureMs"`         // the last result of Time
	Late   []Late `json:"late,omitempty"` // see Youngest; sorted by From
}

// Late records that the store's time was behind: rows dated from From to To may have been written as late as Until. All
// are unix ms.
type Late struct {
	From  int64 `json:"from"`
	To    int64 `json:"to"`
	Until int64 `json:"until"`
}

// lateMax is how many records are kept. If there are more, the two that are closest to each other are merged.
const lateMax = 64

// lateLocked records which rows were dated by an earlier time than the one that is trusted now. That happens if a clock
// is behind when the process starts, or if a correct clock is not trusted yet. Such rows are younger than their dates
// say.
func (h *Host) lateLocked(v *clockView, limit int64) {
	c := &h.clocks
	was := c.mu.line
	if abs(v.use-was) <= limit {
		return
	}
	c.mu.line = v.use
	gone := time.Since(c.start).Milliseconds()
	h.replicas.Range(func(_, x any) bool {
		r := x.(*replica)
		now, from := r.timeMS.Load(), r.lineMS.Load()
		r.lineMS.Store(now)
		if was != 0 && v.use > was && now > from && now < v.use+gone {
			late := addLate(*c.late.Load(), Late{from + 1, max(now, was+gone), v.use + gone}) // some commands may not be applied yet
			c.late.Store(&late)
		}
		return true
	})
}

// addLate returns a copy of all that also contains l.
func addLate(all []Late, l Late) []Late {
	all = slices.DeleteFunc(slices.Clone(all), func(o Late) bool {
		overlap := o.From <= l.To && l.From <= o.To
		if overlap {
			l = Late{min(l.From, o.From), max(l.To, o.To), max(l.Until, o.Until)}
		}
		return overlap
	})
	at, _ := slices.BinarySearchFunc(all, l, func(a, b Late) int { return int(min(max(a.From-b.From, -1), 1)) })
	all = slices.Insert(all, at, l)
	if len(all) <= lateMax {
		return all
	}
	best := 1
	for i := range all[1:] {
		if all[i+1].From-all[i].To < all[best].From-all[best-1].To {
			best = i + 1
		}
	}
	a, b := all[best-1], all[best]
	return slices.Replace(all, best-1, best+1, Late{a.From, b.To, max(a.Until, b.Until)})
}

// Youngest returns the latest time at which a row that the store has dated ms may have been written. Both are unix ms.
// Rules that delete data at a certain age count from this time.
func (h *Host) Youngest(ms int64) int64 {
	for _, l := range *h.clocks.late.Load() {
		if l.From <= ms && ms <= l.To {
			return max(ms, l.Until)
		}
	}
	return ms
}

// KeptClock returns the value of Config.Kept for the next process.
func (h *Host) KeptClock() KeptClock {
	return KeptClock{h.Time().UnixMilli(), *h.clocks.late.Load()}
}

// With returns the cautious combination of two records: the earlier time, and all rows that either knows to be late.
func (k KeptClock) With(other KeptClock) KeptClock {
	if k.SureMS == 0 || other.SureMS != 0 && other.SureMS < k.SureMS {
		k.SureMS = other.SureMS
	}
	for _, l := range other.Late {
		k.Late = addLate(k.Late, l)
	}
	return k
}
