package rangestate

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
)

// seekMin is the minimum number of keys for which a command reads rows with a seeker. Creating two iterators costs
// about as much as a few gets.
const seekMin = 16

// seeker reads rows whose keys are in ascending order, which is usual in a bulk command. This costs much less than a
// get for each key, because the seeker continues from the last row and does not search all levels of the store again.
// It sees the state at the time of its creation, so it can only be used for rows that its command has not written.
type seeker struct {
	it   *pebble.Iterator
	last []byte // the key of the last read
}

// newSeeker returns a seeker for the rows of a kind and bucket.
func (m *Machine) newSeeker(kind byte, bucket uint64) (*seeker, error) {
	start := appendRaw(nil, kind, bucket, "")
	it, err := m.b.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: prefixEnd(bytes.Clone(start))})
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	return &seeker{it: it}, nil
}

// rises reports whether key is above all keys that were read before. The seeker must not be used for other keys,
// because the command may have written them.
func (s *seeker) rises(key []byte) bool { return s != nil && bytes.Compare(key, s.last) > 0 }

// get is like getRow. key must be above all keys that were read before.
func (s *seeker) get(key []byte, row decoder) (bool, error) {
	s.last = append(s.last[:0], key...)
	return seekExact(s.it, key, row)
}

// seekExact is getRow with an iterator.
func seekExact(it *pebble.Iterator, key []byte, row decoder) (bool, error) {
	if !it.SeekPrefixGE(key) {
		if err := it.Error(); err != nil {
			return false, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
		}
		return false, nil
	}
	if !bytes.Equal(it.Key(), key) {
		return false, nil
	}
	return true, decode(key, it.ValueAndErr, row)
}

// seekers contains the seekers of the current command.
type seekers struct {
	current, outcome *seeker // nil: none
}

// seek creates seekers for the bucket's rows, which the command uses until end is called.
func (m *Machine) seek(bucket uint64) error {
	var err1, err2 error
	m.seekers.current, err1 = m.newSeeker(kindCurrent, bucket)
	m.seekers.outcome, err2 = m.newSeeker(kindOutcome, bucket)
	return errors.Join(err1, err2)
}

// pass excludes the rows of keys up to this one from the seekers, so that they are read from the batch.
func (s *seekers) pass(bucket uint64, key []byte) {
	if c := s.current; c != nil {
		if raw := appendRaw(nil, kindCurrent, bucket, key); c.rises(raw) {
			c.last = raw
		}
	}
}

// end closes the seekers.
func (s *seekers) end() error {
	var all []error
	for _, x := range []*seeker{s.current, s.outcome} {
		if x != nil {
			all = append(all, x.it.Close())
		}
	}
	*s = seekers{}
	if err := errors.Join(all...); err != nil {
		return errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	return nil
}
