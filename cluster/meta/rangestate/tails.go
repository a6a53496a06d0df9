package rangestate

import "bytes"

// Logs and backups write keys in ascending order, often under many prefixes. Each PUT must find out that its key is
// new, and that lookup gets slower as the store grows. So the machine remembers the last key of such prefixes: a key
// after it has no current version. The result of a command is the same with and without this knowledge.

const (
	tailsMax = 1024 // prefixes that a range remembers, with about the length of a key for each
	// tailRises is how often the highest written key of a prefix must rise before the machine checks whether it is the
	// last one. Random keys need millions of writes for that.
	tailRises = 16
)

// tails maps a prefix to its tail. A prefix is the raw key of a 'c' row up to the last slash of the object key.
type tails map[string]*tail

// tail describes the rows that consist of a prefix and a name without a slash.
type tail struct {
	name    []byte // the highest one that was written since the tail was created
	rises   int    // how often name has changed
	checkAt int    // the value of rises for the next check; it doubles, because a check may skip many deleted rows
	last    bool   // no row within the bounds has a higher name
}

func cutName(raw []byte) (prefix, name []byte) {
	n := headLen + bytes.LastIndexByte(raw[headLen:], '/') + 1
	return raw[:n], raw[n:]
}

// written must be called for every 'c' row that is written.
func (ts tails) written(raw []byte) {
	prefix, name := cutName(raw)
	t := ts[string(prefix)]
	if t == nil {
		if len(ts) >= tailsMax {
			clear(ts)
		}
		t = &tail{checkAt: tailRises}
		ts[string(prefix)] = t
	}
	if bytes.Compare(name, t.name) > 0 {
		t.name = append(t.name[:0], name...)
		t.rises++
	}
}

// afterTail reports whether the 'c' row with this key is known not to exist.
func (m *Machine) afterTail(raw []byte) (bool, error) {
	if m.seekers.current != nil {
		return false, nil // the seeker must see every key, or it would not know which rows the command may have written
	}
	prefix, name := cutName(raw)
	t := m.tails[string(prefix)]
	if t == nil || bytes.Compare(name, t.name) <= 0 {
		return false, nil
	}
	if t.last || t.rises < t.checkAt {
		return t.last, nil
	}
	t.checkAt = 2 * t.rises
	none := true
	after := bytes.Join([][]byte{prefix, t.name, {0}}, nil)
	err := m.iterate(after, prefixEnd(bytes.Clone(prefix)), func([]byte, func() ([]byte, error)) (bool, error) {
		none = false
		return false, nil
	})
	t.last = none && err == nil
	return t.last, err
}
