package objects

import (
	"bytes"
	"sync"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// Estimates of the memory of a cached bucket.
const (
	bucketBytes    = 1 << 10 // without settings
	decodedPerByte = 6       // of an encoded setting
)

// decodedBuckets shares the decoded settings of each bucket, which can have megabytes, among all requests. It
// recognizes a row by its bytes, so decode never returns stale settings.
type decodedBuckets struct {
	decoding sync.Mutex // so that many requests that miss at the same time decode a row once
	mu       sync.RWMutex
	byName   sizedMap[*decodedBucket]
}

// decodedBucket is read-only, with everything that it refers to.
type decodedBucket struct {
	Bucket
	row      []byte
	creating bool
}

// last returns the state of a bucket that was decoded last, or nil.
func (c *decodedBuckets) last(name string) *decodedBucket {
	c.mu.RLock()
	defer c.mu.RUnlock()
	d, _ := c.byName.get(name)
	return d
}

// decode returns the bucket of an encoded metapb.SysBucket. It does not retain row.
func (c *decodedBuckets) decode(name string, row []byte) (*decodedBucket, error) {
	if d := c.last(name); d != nil && bytes.Equal(d.row, row) {
		return d, nil
	}
	c.decoding.Lock()
	defer c.decoding.Unlock()
	if d := c.last(name); d != nil && bytes.Equal(d.row, row) {
		return d, nil
	}
	r := &metapb.SysBucket{}
	if err := r.UnmarshalVT(row); err != nil {
		return nil, errs.Wrap(errs.Corrupt, "bucket", name, err)
	}
	d := &decodedBucket{Bucket: bucketFromRow(r), row: bytes.Clone(row), creating: r.State == metapb.BucketState_BUCKET_CREATING}
	if kept, ok := d.Settings[PolicySetting]; ok {
		d.Policy = compilePolicy(d.Name, kept)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byName.put(d.Name, d, bucketBytes+(1+decodedPerByte)*int64(len(row)))
	return d, nil
}

// brief returns the bucket without the settings that may be large, which a transfer must not hold for hours.
func (b Bucket) brief() Bucket {
	b.Lifecycle, b.Tiering, b.Notification, b.Replication, b.Settings = nil, nil, nil, nil, nil
	return b
}

// briefBytes estimates the memory of what brief keeps of a complete bucket.
func (b *Bucket) briefBytes() int64 {
	encoded := len(b.Settings[PolicySetting]) + b.ACL.SizeVT()
	for _, tag := range b.Tags {
		encoded += tag.SizeVT()
	}
	return bucketBytes + decodedPerByte*int64(encoded)
}

// sizedMap is a map whose values together have at most bytesMax, unless there is only one. It has no lock.
type sizedMap[V any] struct {
	m               map[string]sized[V]
	bytes, bytesMax int64
}

type sized[V any] struct {
	value V
	bytes int64
}

func (c *sizedMap[V]) get(key string) (V, bool) {
	e, ok := c.m[key]
	return e.value, ok
}

// put adds or replaces a value. It drops arbitrary others to make space, each of which costs one read.
func (c *sizedMap[V]) put(key string, value V, bytes int64) {
	c.drop(key)
	for other := range c.m {
		if c.bytes+bytes <= c.bytesMax {
			break
		}
		c.drop(other)
	}
	if c.m == nil {
		c.m = map[string]sized[V]{}
	}
	c.m[key] = sized[V]{value, bytes}
	c.bytes += bytes
}

func (c *sizedMap[V]) drop(key string) {
	c.bytes -= c.m[key].bytes
	delete(c.m, key)
}
