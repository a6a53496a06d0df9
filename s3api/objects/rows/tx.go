package rows

import (
	"context"
	"math/rand/v2"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// Meta is the metadata plane: *metaclient.Client.
type Meta interface {
	Configuration(ctx context.Context, fn func(sysstate.Reader) error) error
	System(ctx context.Context, fn func(sysstate.Reader) error) error
	Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error)
}

// Quiet returns a Meta that changes rows without making every gateway drop its caches. These rows must be read through
// System.
func Quiet(m Meta) Meta { return quietMeta{m} }

type quietMeta struct{ Meta }

func (q quietMeta) Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	cmd.GetChangeIdentities().Quiet = true
	return q.Meta.Sys(ctx, cmd)
}

// Tx is a transaction. It takes effect only if every row that it has read is still unchanged.
type Tx struct {
	Reader sysstate.Reader
	what   string          // Op of errors
	format topology.Format // of the store; 0: not read yet
	rows   map[string]*row
	keys   []string // of rows, in the order in which they were read
}

type row struct {
	generation uint64 // 0: the row did not exist
	value      []byte // nil: the row does not exist
	changed    bool
}

// New returns a Tx that only reads. what is the Op of its errors.
func New(r sysstate.Reader, what string) *Tx {
	return &Tx{Reader: r, what: what, rows: map[string]*row{}}
}

// Load reads several rows at once, for later use.
func (t *Tx) Load(keys ...string) error {
	var missing []string
	for _, k := range keys {
		if t.rows[k] == nil {
			missing = append(missing, k)
			t.rows[k] = &row{}
		}
	}
	t.keys = append(t.keys, missing...)
	for len(missing) > 0 {
		some := missing[:min(len(missing), sysstate.IdentityKeysMax)]
		found, err := t.Reader.Identities(some...)
		if err != nil {
			return err
		}
		for i, f := range found {
			if f != nil {
				*t.rows[some[i]] = row{generation: f.Generation, value: append([]byte{}, f.Value...)} // never nil
			}
		}
		missing = missing[len(some):]
	}
	return nil
}

// Get reads a row. It returns nil if the row does not exist.
func Get[T any](t *Tx, key string) (*T, error) {
	if err := t.Load(key); err != nil || t.rows[key].value == nil {
		return nil, err
	}
	v := new(T)
	return v, Decode(t.what, key, t.rows[key].value, v)
}

// GetOrNew is like Get, but returns an empty row if there is none.
func GetOrNew[T any](t *Tx, key string) (*T, error) {
	v, err := Get[T](t, key)
	if v == nil && err == nil {
		v = new(T)
	}
	return v, err
}

// Has reports whether there is a row, even a damaged one.
func (t *Tx) Has(key string) (bool, error) {
	err := t.Load(key)
	return err == nil && t.rows[key].value != nil, err
}

// Put writes a row in the format of the store. EntityTooLarge: the row has more than sysstate.IdentityValueBytes.
func (t *Tx) Put(key string, v any) error {
	if t.format == 0 {
		store, err := t.Reader.Store()
		if err != nil {
			return err
		}
		t.format = topology.Format(store.GetStoreFormat())
	}
	value, err := Encode(v, t.format)
	if err != nil {
		return err
	}
	return t.PutEncoded(key, value)
}

// PutEncoded is like Put, for a result of Encode.
func (t *Tx) PutEncoded(key string, value []byte) error {
	if len(value) > sysstate.IdentityValueBytes {
		return errs.Newf(errs.EntityTooLarge, t.what, key, "the row would have %d bytes, at most %d can be kept", len(value), sysstate.IdentityValueBytes)
	}
	return t.set(key, value)
}

// Remove removes a row. A missing row is not an error.
func (t *Tx) Remove(key string) error { return t.set(key, nil) }

func (t *Tx) set(key string, value []byte) error {
	if err := t.Load(key); err != nil {
		return err
	}
	t.rows[key].value, t.rows[key].changed = value, true // even for the same value, so that a concurrent change is noticed
	return nil
}

// Seen identifies the state of a row that a Tx has read.
type Seen struct {
	Key        string
	Generation uint64 // 0: the row did not exist
}

// Seen returns the states of all rows that were read.
func (t *Tx) Seen() []Seen {
	all := make([]Seen, len(t.keys))
	for i, k := range t.keys {
		all[i] = Seen{k, t.rows[k].generation}
	}
	return all
}

// Unchanged reports whether rows are unchanged.
func (t *Tx) Unchanged(before []Seen) (bool, error) {
	keys := make([]string, len(before))
	for i, s := range before {
		keys[i] = s.Key
	}
	if err := t.Load(keys...); err != nil {
		return false, err
	}
	for _, s := range before {
		if t.rows[s.Key].generation != s.Generation {
			return false, nil
		}
	}
	return true, nil
}

// Op returns the command that applies the change, or nil if there is none.
func (t *Tx) Op() *metapb.ChangeIdentitiesOp {
	op, changed := &metapb.ChangeIdentitiesOp{}, false
	for _, k := range t.keys {
		r := t.rows[k]
		c := &metapb.IdentityChange{Key: k, IfGeneration: r.generation}
		switch {
		case !r.changed || r.value == nil && r.generation == 0:
		case r.value == nil:
			c.Change, changed = metapb.IdentityChange_REMOVE, true
		default:
			c.Change, c.Value, changed = metapb.IdentityChange_PUT, r.value, true
		}
		op.Changes = append(op.Changes, c)
	}
	if !changed {
		return nil
	}
	return op
}

const (
	changeTries = 100
	changePause = 20 * time.Millisecond // maximum pause between two attempts
)

// Change calls fn, possibly more than once, and applies its writes atomically. If another change comes in between, it
// starts over. After changeTries conflicts, it returns Conflict. what is the Op of errors. fn must not make requests to
// other services: the caller does that before.
func Change(ctx context.Context, m Meta, what string, fn func(*Tx) error) error {
	for try := 1; ; try++ {
		var t *Tx
		err := m.System(ctx, func(r sysstate.Reader) error {
			store, err := r.Store()
			if err != nil {
				return err
			}
			t = New(r, what)
			t.format = topology.Format(store.GetStoreFormat())
			return fn(t)
		})
		if err != nil {
			return err
		}
		op := t.Op()
		if op == nil {
			return nil
		}
		_, err = m.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: op}})
		if !errs.Is(err, errs.Conflict) || try == changeTries {
			return err
		}
		if !retry.Sleep(ctx, rand.N(changePause)) { // random, so that the changes that lost do not collide again
			return errs.Wrap(errs.Unavailable, what, "", ctx.Err())
		}
	}
}
