package sysstate

import (
	"errors"
	"maps"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Update brings a reader's topology up to date.
type Update struct {
	Rows    *metapb.SysTopology
	Partial bool   // Rows has only the nodes, drives, placement groups and groups that have changed
	Tag     []byte // identifies the resulting version; empty before format 5
}

// ReadUpdate returns the update for a reader that has the version with the tag since. With an empty or unknown tag,
// that is the whole topology. NotFound: the store has not been created yet.
func ReadUpdate(r pebble.Reader, since []byte) (u Update, err error) {
	r, done := frozen(r)
	defer done()
	u.Rows = &metapb.SysTopology{}
	if u.Rows.Store, err = Store(r); err != nil {
		return u, err
	}
	if u.Rows.Ca, err = publicCA(r); err != nil {
		return u, err
	}
	last, err := readChange(r, u.Rows.Store.Version)
	if err != nil {
		return u, err
	}
	keys, known, err := changedKeys(r, since, u.Rows.Store.Version)
	if err != nil {
		return u, err
	}
	if u.Tag, u.Partial = last.tag, known; known {
		return u, u.readKeys(r, keys)
	}
	return u, u.readAll(r)
}

func (u Update) readKeys(r pebble.Reader, keys [][]byte) error {
	for _, k := range keys {
		if ok, err := get(r, k, u.addRow(k[1])); err != nil {
			return err
		} else if !ok {
			return corrupt(k, errors.New("the row is missing"))
		}
	}
	return nil
}

func (u Update) readAll(r pebble.Reader) error {
	for _, kind := range topologyKinds() {
		if err := rows(r, kind, func() message { return u.addRow(kind) }, func(message) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// addRow appends an empty row of one of the topologyKinds, and returns it.
func (u Update) addRow(kind byte) message {
	switch kind {
	case kindNode:
		return appendNew(&u.Rows.Nodes)
	case kindDrive:
		return appendNew(&u.Rows.Drives)
	case kindPG:
		return appendNew(&u.Rows.Pgs)
	}
	return appendNew(&u.Rows.Groups)
}

func appendNew[R any](list *[]*R) *R {
	row := new(R)
	*list = append(*list, row)
	return row
}

// apply returns the updated topology. It shares unchanged maps with old, which only a partial update needs.
func (u Update) apply(old *topology.Topology) (*topology.Topology, error) {
	t := emptyTopology(u.Rows.GetStore())
	t.Authority = authorityFromRow(u.Rows.Ca)
	if u.Partial {
		if old == nil {
			return nil, errs.New(errs.Corrupt, "sysstate", "topology", "received only changes, but requested the whole topology")
		}
		t.Nodes, t.Drives, t.PGs, t.Groups = old.Nodes, old.Drives, old.PGs, old.Groups
	}
	return t, errors.Join(
		updateMap(&t.Nodes, u.Rows.Nodes, func(row *metapb.SysNode) (topology.NodeID, topology.Node, error) {
			return topology.NodeID(row.Id), NodeFromRow(row), nil
		}),
		updateMap(&t.Drives, u.Rows.Drives, func(row *metapb.SysDrive) (storage.DriveID, topology.Drive, error) {
			d, err := driveFromRow(row)
			return d.ID, d, err
		}),
		updateMap(&t.PGs, u.Rows.Pgs, func(row *metapb.SysPG) (storage.PGID, topology.PG, error) {
			pg, err := PGFromRow(row)
			return pg.ID, pg, err
		}),
		updateMap(&t.Groups, u.Rows.Groups, func(row *metapb.SysGroup) (topology.GroupID, topology.Group, error) {
			g, err := GroupFromRow(row)
			return g.ID, g, err
		}))
}

// updateMap replaces a map with a copy that contains some rows, unless there are none.
func updateMap[K comparable, V, R any](m *map[K]V, rows []R, decode func(R) (K, V, error)) error {
	if len(rows) > 0 {
		*m = maps.Clone(*m)
	}
	for _, row := range rows {
		k, v, err := decode(row)
		if err != nil {
			return err
		}
		(*m)[k] = v
	}
	return nil
}

// Topology returns the whole topology at one point in time. NotFound: the store has not been created yet.
func Topology(r pebble.Reader) (*topology.Topology, error) { return new(TopologyCache).Read(r) }

// TopologyCache remembers the topology that was read last, so that the next read decodes only the rows that have
// changed. It never answers without asking the source. The zero value is ready, and safe for concurrent use.
type TopologyCache struct {
	last atomic.Pointer[taggedTopology]
}

type taggedTopology struct {
	topology *topology.Topology
	tag      []byte
}

// Read returns the same as Topology, but the caller must not change the result.
func (c *TopologyCache) Read(r pebble.Reader) (*topology.Topology, error) {
	return c.Fetch(func(since []byte) (Update, error) { return ReadUpdate(r, since) })
}

// Fetch is Read for a source that calls ReadUpdate, such as another node.
func (c *TopologyCache) Fetch(source func(since []byte) (Update, error)) (*topology.Topology, error) {
	var old taggedTopology
	if last := c.last.Load(); last != nil {
		old = *last
	}
	u, err := source(old.tag)
	if err != nil {
		return nil, err
	}
	t, err := u.apply(old.topology)
	if err != nil {
		return nil, err
	}
	c.last.Store(&taggedTopology{t, u.Tag})
	return t, nil
}
