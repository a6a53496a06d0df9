package multiraft

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// rowSpace is the first byte of this package's rows in a state store.
const rowSpace = 0x01

// Kinds of rows; see the package doc.
const (
	rowRecord  = 'R'
	rowApplied = 'A'
	rowConfig  = 'C'
	rowMarker  = 'M'
	rowInstall = 'I'
	rowPair    = 'P'
	rowGone    = 'X'
)

// rowFormat is the version of every record below.
const rowFormat = 1

func rowKey(g topology.GroupID, kind byte) []byte {
	k := make([]byte, 0, 10)
	k = append(k, rowSpace)
	k = binary.BigEndian.AppendUint64(k, uint64(g))
	return append(k, kind)
}

// groupRows spans all rows of this package for a group.
func groupRows(g topology.GroupID) topology.KeySpan {
	return topology.KeySpan{Start: rowKey(g, 0), End: rowKey(g, 0xff)}
}

// point is a position in a log.
type point struct{ Index, Term uint64 }

// record states that the drive has a replica of a group. It is stored in the state (where Phase is empty) and, under
// recordName, in the log (where Empty is false).
type record struct {
	Format  int                `json:"format"`
	Group   topology.GroupID   `json:"group"`
	Replica topology.ReplicaID `json:"replica"`
	// Empty means that the replica was created without state, to be filled by a snapshot.
	Empty bool `json:"empty,omitempty"`
	// Phase is "creating", "ready" or "removing". Only a ready replica has ever acted; the next start removes the others.
	Phase string `json:"phase,omitempty"`
	// Parent, of group ParentGroup and on the same drive, created the replica in a split.
	Parent      topology.ReplicaID `json:"parent,omitempty"`
	ParentGroup topology.GroupID   `json:"parentGroup,omitempty"`
}

const (
	phaseCreating = "creating"
	phaseReady    = "ready"
	phaseRemoving = "removing"
)

// pairing connects the two stores of a drive.
type pairing struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Starts uint64 `json:"starts"`
}

// configuration is a group's membership and the index of the entry that set it.
type configuration struct {
	Format  int      `json:"format"`
	Index   uint64   `json:"index"`
	Servers []server `json:"servers"`
}

type server struct {
	ID    topology.ReplicaID `json:"id"`
	Voter bool               `json:"voter"`
}

func toConfiguration(index uint64, c raft.Configuration) configuration {
	out := configuration{Format: rowFormat, Index: index}
	for _, s := range c.Servers {
		out.Servers = append(out.Servers, server{topology.ReplicaID(s.ID), s.Suffrage == raft.Voter})
	}
	return out
}

func (c configuration) voters() (ids []topology.ReplicaID) {
	for _, s := range c.Servers {
		if s.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

func (c configuration) raft() raft.Configuration {
	var out raft.Configuration
	for _, s := range c.Servers {
		rs := raft.Server{ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.ID), Suffrage: raft.Nonvoter}
		if s.Voter {
			rs.Suffrage = raft.Voter
		}
		out.Servers = append(out.Servers, rs)
	}
	return out
}

// marker states that the state durably contains everything up to a point.
type marker struct {
	Format int           `json:"format"`
	Point  point         `json:"point"`
	Config configuration `json:"config"`
}

// install states that the state is being replaced from a spool.
type install struct {
	Format int                `json:"format"`
	Spool  string             `json:"spool"` // file name in the drive's spool directory
	Spans  []topology.KeySpan `json:"spans"` // everything to clear: the rows before and after
}

func encodeApplied(p point) []byte {
	b := make([]byte, 0, 17)
	b = append(b, rowFormat)
	b = binary.BigEndian.AppendUint64(b, p.Index)
	return binary.BigEndian.AppendUint64(b, p.Term)
}

func readApplied(r pebble.Reader, g topology.GroupID) (p point, err error) {
	b, err := get(r, rowKey(g, rowApplied))
	if err != nil || b == nil {
		return p, err
	}
	if len(b) != 17 || b[0] != rowFormat {
		return p, errs.Newf(errs.Corrupt, "multiraft.applied", "", "group %d: not an applied row", g)
	}
	return point{binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:])}, nil
}

// get reads a row; nil if there is none.
func get(r pebble.Reader, key []byte) ([]byte, error) {
	v, c, err := r.Get(key)
	if err == pebble.ErrNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return bytes.Clone(v), c.Close()
}

// getJSON reads a row into v; ok is false if there is none.
func getJSON(r pebble.Reader, key []byte, v any) (ok bool, err error) {
	b, err := get(r, key)
	if err != nil || b == nil {
		return false, err
	}
	return true, parseRow(b, v)
}

func parseRow(b []byte, v any) error {
	var f struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return errs.Wrap(errs.Corrupt, "multiraft.row", "", err)
	}
	if f.Format != rowFormat {
		return errs.Newf(errs.Corrupt, "multiraft.row", "", "format %d is not known to this release", f.Format)
	}
	return errs.Wrap(errs.Corrupt, "multiraft.row", "", json.Unmarshal(b, v))
}

func encodeRow(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // impossible: only this package's plain structs are encoded
	}
	return b
}

// readMarker reads a group's marker and whether there is one.
func readMarker(r pebble.Reader, g topology.GroupID) (m marker, ok bool, err error) {
	ok, err = getJSON(r, rowKey(g, rowMarker), &m)
	return m, ok, err
}

// eachGroupRow calls fn with this package's rows in a state, those of a group in the order of their kinds. It stops at
// fn's first error.
func eachGroupRow(r pebble.Reader, fn func(g topology.GroupID, kind byte, value []byte) error) error {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: []byte{rowSpace}, UpperBound: []byte{rowSpace + 1}})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		if k := it.Key(); len(k) == 10 {
			err = fn(topology.GroupID(binary.BigEndian.Uint64(k[1:])), k[9], it.Value())
		}
	}
	return errors.Join(err, it.Close())
}
