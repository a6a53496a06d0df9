package metapb

import "encoding/binary"

// CommandVersion returns the version at the beginning of an encoded RangeCommand or SysCommand, or 0 if there is none.
func CommandVersion(data []byte) uint64 {
	if len(data) == 0 || data[0] != 1<<3 { // field 1, a number
		return 0
	}
	v, n := binary.Uvarint(data[1:])
	if n <= 0 {
		return 0
	}
	return v
}
