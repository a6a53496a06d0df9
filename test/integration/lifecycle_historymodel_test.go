//go:build integration

package integration

import (
	"slices"
	"strings"

	"cairn/proto/metapb"
	"cairn/server/lifecycle"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// lifecycleModel is a bucket as S3 documents it: its versions, its uploads, and the effect of rules on them. It is independent
// of how the store determines that. All times are Unix milliseconds. Operations and rounds do not happen close to
// midnight, so exact moments do not matter.
type lifecycleModel struct {
	versioning int
	lock       bool
	keys       map[string][]*version // newest first
	uploads    []*upload
	rules      []*metapb.LifecycleRule
	varies     bool
}

const (
	versioningOff = iota
	enabled
	suspended
)

type version struct {
	id         string
	null       bool
	marker     bool
	size       int64
	data       []byte
	tag        string
	class      storage.StorageClass // "" is STANDARD
	made       int64
	noncurrent int64 // when it became noncurrent; 0 while it is the newest
	hold       bool
	until      int64 // end of its retention
	restored   bool  // a restore was requested
}

type upload struct {
	key, id string
	began   int64
	v       *version // what the upload will become
}

func (v *version) locked(now int64) bool { return v.hold || now < v.until }

// top adds a version to a key as the newest one.
func (m *lifecycleModel) top(key string, v *version, now int64) error {
	v.null, v.made = m.versioning != enabled, now
	all := m.keys[key]
	if v.null {
		for _, o := range all {
			if o.null && o.locked(now) {
				return errs.New(errs.ObjectLocked, "", "", "")
			}
		}
		all = slices.DeleteFunc(all, func(o *version) bool { return o.null })
	}
	if len(all) > 0 && all[0].noncurrent == 0 {
		all[0].noncurrent = now
	}
	m.set(key, append([]*version{v}, all...))
	return nil
}

func (m *lifecycleModel) set(key string, all []*version) {
	if m.keys == nil {
		m.keys = map[string][]*version{}
	}
	m.keys[key] = all
	if len(all) == 0 {
		delete(m.keys, key)
	}
}

func (m *lifecycleModel) put(key string, v *version, now int64) { _ = m.top(key, v, now) }

// delete deletes a key without naming a version.
func (m *lifecycleModel) delete(key, markerID string, now int64) error {
	if m.versioning == versioningOff {
		m.set(key, nil)
		return nil
	}
	return m.top(key, &version{marker: true, id: markerID}, now)
}

func (m *lifecycleModel) deleteVersion(key string, v *version, now int64) error {
	if v.locked(now) {
		return errs.New(errs.ObjectLocked, "", "", "")
	}
	m.remove(key, v)
	return nil
}

// remove removes a version. The next one then becomes the newest.
func (m *lifecycleModel) remove(key string, v *version) {
	all := slices.DeleteFunc(slices.Clone(m.keys[key]), func(o *version) bool { return o == v })
	if len(all) > 0 {
		all[0].noncurrent = 0
	}
	m.set(key, all)
}

// midnight returns the first midnight that is more than this many days later.
func midnight(from int64, days uint32) int64 {
	day := historyDay.Milliseconds()
	return ((from+int64(days)*day)/day + 1) * day
}

// settle does everything that is due.
func (m *lifecycleModel) settle(now int64) {
	for m.ends(now) || m.transitions(now) {
	}
}

// ends ends everything that must end, according to the state at the beginning of the call.
func (m *lifecycleModel) ends(now int64) bool {
	var todo []func()
	for key, all := range m.keys {
		for i, v := range all {
			if act := m.end(key, all, i, v, now); act != nil {
				todo = append(todo, act)
			}
		}
	}
	for _, up := range m.uploads {
		for _, r := range m.rules {
			if !r.Disabled && r.AbortDays != 0 && strings.HasPrefix(up.key, r.Filter.Prefix) && midnight(up.began, r.AbortDays) <= now {
				todo = append(todo, func() { m.uploads = slices.DeleteFunc(m.uploads, func(o *upload) bool { return o == up }) })
			}
		}
	}
	for _, act := range todo {
		act()
	}
	return len(todo) > 0
}

// noncurrentBefore returns how many noncurrent versions are newer than the i-th.
func noncurrentBefore(i int) int { return max(0, i-1) }

func (m *lifecycleModel) matching(key string, v *version) (out []*metapb.LifecycleRule) {
	for _, r := range m.rules {
		f := r.Filter
		switch {
		case r.Disabled, !strings.HasPrefix(key, f.Prefix):
		case len(f.Tags) > 0 && (v.marker || v.tag != f.Tags[0].Value):
		case f.HasSizeGreater && v.size <= int64(f.SizeGreater), f.HasSizeLess && v.size >= int64(f.SizeLess):
		default:
			out = append(out, r)
		}
	}
	return out
}

// end returns the function that ends a version now, or nil.
func (m *lifecycleModel) end(key string, all []*version, i int, v *version, now int64) func() {
	rules := m.matching(key, v)
	if i > 0 {
		for _, r := range rules {
			e := r.NoncurrentExpiration
			if e != nil && noncurrentBefore(i) >= int(e.NewerNoncurrent) && midnight(v.noncurrent, e.Days) <= now && !v.locked(now) {
				return func() { m.remove(key, v) }
			}
		}
		return nil
	}
	due := int64(0)
	for _, r := range rules {
		e, at := r.Expiration, int64(0)
		switch {
		case e == nil:
		case v.marker && len(all) > 1: // an expired delete marker has no older versions
		case v.marker && e.ExpiredDeleteMarker:
			at = now
		case e.Days != 0:
			at = midnight(v.made, e.Days)
		case e.DateMs != 0 && !v.marker:
			at = e.DateMs
		}
		if at != 0 && at <= now && (due == 0 || at < due) {
			due = at
		}
	}
	switch {
	case due == 0:
		return nil
	case v.marker:
		return func() { m.remove(key, v) }
	case m.versioning == versioningOff || (m.versioning == suspended && v.null):
		if v.locked(now) {
			return nil
		}
	default: // a delete marker is added, after a transition that was due before
		if _, at, ok := m.move(key, i, v, now); ok && at <= due {
			return nil
		}
	}
	return func() { _ = m.delete(key, "", now) }
}

// rank orders the classes from warm to cold.
var rank = map[storage.StorageClass]int{"": 0, storage.StandardIA: 1, storage.OnezoneIA: 2, storage.GlacierIR: 3, storage.Glacier: 4, storage.DeepArchive: 5}

// ways contains the transitions that S3 documents.
var ways = map[storage.StorageClass][]storage.StorageClass{
	"":                 {storage.StandardIA, storage.OnezoneIA, storage.GlacierIR, storage.Glacier, storage.DeepArchive},
	storage.StandardIA: {storage.OnezoneIA, storage.GlacierIR, storage.Glacier, storage.DeepArchive},
	storage.OnezoneIA:  {storage.Glacier, storage.DeepArchive},
	storage.GlacierIR:  {storage.Glacier, storage.DeepArchive},
	storage.Glacier:    {storage.DeepArchive},
}

// move returns the class that a version must have now, and since when this is due.
func (m *lifecycleModel) move(key string, i int, v *version, now int64) (to storage.StorageClass, due int64, ok bool) {
	if v.marker {
		return "", 0, false
	}
	for _, r := range m.matching(key, v) {
		from, list := v.made, r.Transitions
		if i > 0 {
			from, list = v.noncurrent, r.NoncurrentTransitions
		}
		for _, t := range list {
			class, at := storage.StorageClass(t.StorageClass), t.DateMs
			if at == 0 {
				at = midnight(from, t.Days)
			}
			archive := class == storage.Glacier || class == storage.DeepArchive
			large := v.size >= 128<<10 || r.Filter.HasSizeGreater || r.Filter.HasSizeLess || m.varies && archive
			switch {
			case at > now, !large, !slices.Contains(ways[v.class], class), i > 0 && noncurrentBefore(i) < int(t.NewerNoncurrent):
			case !ok || rank[class] > rank[to] || class == to && at < due:
				to, due, ok = class, at, true
			}
		}
	}
	return to, due, ok
}

func (m *lifecycleModel) transitions(now int64) (any bool) {
	for key, all := range m.keys {
		for i, v := range all {
			if to, _, ok := m.move(key, i, v, now); ok && m.end(key, all, i, v, now) == nil {
				v.class, any = to, true
			}
		}
	}
	return any
}

// sum returns how many actions the worker has performed.
func sum(s lifecycle.Status) int64 { return s.Expired + s.Removed + s.Aborted + s.Transitioned }
