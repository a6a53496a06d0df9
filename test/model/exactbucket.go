package model

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// exactBucket is a bucket as S3 documents it. Unlike the reference, it allows no doubt: only one client uses the
// bucket, and gives it up after a change without a response. So every response, listing and event can be predicted.
type exactBucket struct {
	name       string
	created    time.Time
	versioning string // empty, Enabled or Suspended
	locks      bool
	keys       map[string][]*exactVersion // the newest first
	uploads    []*exactUpload             // the oldest first

	prefix, suffix string                   // of the keys whose requests cause events
	events         map[string][]objectEvent // by key, in the order of their changes
}

// attributes is what a client sets on a version besides its data.
type attributes struct {
	contentType, metadata, tag, class string
	retention                         retention
	hold                              bool
}

type exactVersion struct {
	attributes
	id, etag   string
	marker     bool
	data       []byte
	parts      map[int][]byte // by number; nil: it was not uploaded in parts
	written    time.Time      // just before its request, or that of its upload
	modified   time.Time      // as it was first listed
	noncurrent time.Time      // just before the request that has replaced it
}

type exactUpload struct {
	upload
	attributes
	parts map[int][]byte
}

func (v *exactVersion) archived() bool { return v.class == "GLACIER" || v.class == "DEEP_ARCHIVE" }

func (v *exactVersion) retained(bypass bool) bool {
	return !v.retention.until.IsZero() && (v.retention.compliance || !bypass) // no history lasts as long as a retention
}

func (v *exactVersion) locked(bypass bool) bool { return v.hold || v.retained(bypass) }

func (u *exactUpload) numbers() []int { return slices.Sorted(maps.Keys(u.parts)) }

// current returns the version that a request without a version ID sees, or nil.
func (b *exactBucket) current(key string) *exactVersion {
	if all := b.keys[key]; len(all) > 0 && !all[0].marker {
		return all[0]
	}
	return nil
}

// add makes v the newest version of a key. Without versioning, a marker only removes the key.
func (b *exactBucket) add(key string, v *exactVersion, at time.Time) {
	if all := b.keys[key]; len(all) > 0 {
		all[0].noncurrent = at
	}
	if b.remove(key, v.id); !v.marker || b.versioning != "" {
		b.keys[key] = append([]*exactVersion{v}, b.keys[key]...)
	}
}

func (b *exactBucket) remove(key, id string) {
	b.keys[key] = filter(b.keys[key], func(v *exactVersion) bool { return v.id != id })
}

// expectEvent records the event of a request.
func (b *exactBucket) expectEvent(name, key string, v *exactVersion) {
	if strings.HasPrefix(key, b.prefix) && strings.HasSuffix(key, b.suffix) {
		b.events[key] = append(b.events[key], objectEvent{key: key, name: name, VersionID: v.id, Size: len(v.data), ETag: strings.Trim(v.etag, `"`)})
	}
}
