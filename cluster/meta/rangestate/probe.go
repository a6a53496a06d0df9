package rangestate

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
)

// probe reads rows of one kind that usually do not exist: the current version of a new key, and the outcome of a new
// command. Pebble's Get ignores the filters of the lowest level, which has nine tenths of all rows, and reads a block
// there. A probe asks these filters. It lasts for one batch, and sees everything that the batch has written.
type probe struct {
	it     *pebble.Iterator // nil: not used in this batch yet
	opts   pebble.IterOptions
	bounds [2]byte
}

// getLikelyAbsent is like get. All keys of one probe must have the same kind.
func (m *Machine) getLikelyAbsent(p *probe, key []byte, row decoder) (found bool, err error) {
	if p.it != nil {
		p.it.SetOptions(&p.opts) // shows what the batch has written since the last read
	} else {
		p.bounds = [2]byte{key[0], key[0] + 1}
		p.opts = pebble.IterOptions{LowerBound: p.bounds[:1], UpperBound: p.bounds[1:], UseL6Filters: true}
		if p.it, err = m.b.NewIter(&p.opts); err != nil {
			return false, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
		}
	}
	return seekExact(p.it, key, row)
}

// probes contains the probes of the current batch.
type probes struct{ current, outcome probe }

// end closes the probes.
func (ps *probes) end() (err error) {
	for _, p := range [...]*probe{&ps.current, &ps.outcome} {
		if p.it != nil {
			err, p.it = errors.Join(err, p.it.Close()), nil
		}
	}
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	return nil
}
