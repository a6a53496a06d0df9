package rangestate

import (
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Views creates Views and caches the data that all of them read first: the range's descriptor and the rows of its
// buckets. The clock counts the changes of this data, so a View needs to read only the clock if the count is unchanged.
// It is safe for concurrent use. One Views must only be used with states of the same store.
type Views struct {
	mu     sync.RWMutex
	groups map[topology.GroupID]*config
	names  naming
}

// config contains a range's descriptor and bucket rows at one count of changes. Rows are never changed.
type config struct {
	count  uint64
	desc   *metapb.RangeDescriptor
	bounds bounds

	mu      sync.RWMutex
	buckets map[uint64]*metapb.BucketRow
}

// configBucketsMax is the maximum number of cached bucket rows of a range.
const configBucketsMax = 1024

// NewViews returns an empty Views.
func NewViews() *Views { return &Views{groups: map[topology.GroupID]*config{}} }

// View is like NewView, but uses the cached data, and is meant for requests: it returns Unavailable while the range is
// frozen for a merge, because another range may already have taken over its rows and changed them.
func (c *Views) View(r pebble.Reader, group topology.GroupID) (*View, error) {
	v, err := c.view(r, group)
	if err == nil && v.config.desc.Frozen != nil {
		return nil, errs.New(errs.Unavailable, "rangestate.view", "", frozenDetail)
	}
	return v, err
}

func (c *Views) view(r pebble.Reader, group topology.GroupID) (*View, error) {
	v := &View{r: r, group: group, names: &c.names, key: make([]byte, 0, 128)}
	ok, err := getRow(r, appendGroup(v.key, group, subClock), &v.clock)
	if err != nil {
		return nil, err
	}
	c.mu.RLock()
	v.config = c.groups[group]
	c.mu.RUnlock()
	if ok && v.config != nil && v.config.count == v.clock.Config {
		return v, nil
	}
	if err := v.readDescriptor(); err != nil {
		return nil, err
	}
	if !ok {
		return v, nil // there was no command yet, so the count has no meaning
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.groups[group]; old == nil || old.count < v.config.count {
		c.groups[group] = v.config
	}
	return v, nil
}

// Drop removes the data of a group that is no longer read here. It is cheap if there is none.
func (c *Views) Drop(group topology.GroupID) {
	c.mu.RLock()
	_, ok := c.groups[group]
	c.mu.RUnlock()
	if !ok {
		return
	}
	c.names.drop(group)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.groups, group)
}

// DropMerged removes the data of groups that were merged into others.
func (c *Views) DropMerged(t *topology.Topology) {
	c.mu.RLock()
	groups := slices.Collect(maps.Keys(c.groups))
	c.mu.RUnlock()
	for _, g := range groups {
		if t.Merged(g) {
			c.Drop(g)
		}
	}
}

func (c *config) bucket(id uint64) *metapb.BucketRow {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.buckets[id]
}

func (c *config) keep(row *metapb.BucketRow) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.buckets == nil || len(c.buckets) >= configBucketsMax {
		c.buckets = map[uint64]*metapb.BucketRow{}
	}
	c.buckets[row.Id] = row
}
