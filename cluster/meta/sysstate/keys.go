package sysstate

import (
	"encoding/binary"

	"cairn/storage"
	"cairn/storage/topology"
)

const rowByte = 'S' // first byte of all rows of the system group

// Second bytes.
const (
	kindStore   = 's'
	kindClock   = 'c'
	kindNode    = 'm'
	kindToken   = 'k'
	kindCA      = 'a'
	kindDrive   = 'd'
	kindPG      = 'p'
	kindGroup   = 'g'
	kindBucket  = 'b'
	kindName    = 'n'
	kindOwner   = 'o'
	kindPending = 'u'
	kindOutcome = 'r'
	kindAge     = 't'

	kindLifecycle = 'l'
	kindTarget    = 'e'
	kindNamed     = 'f'
	kindIdentity  = 'i'
	kindGone      = 'h'
	kindChange    = 'v'
)

// nameBytesMax limits the length of the names of buckets, owners, regions, zones, nodes and labels. pathBytesMax limits
// the length of a drive's path.
const (
	nameBytesMax = 255
	pathBytesMax = 4096
)

func key(kind byte) []byte { return []byte{rowByte, kind} }

func key32(kind byte, n uint32) []byte {
	return binary.BigEndian.AppendUint32(key(kind), n)
}

func key64(kind byte, n uint64) []byte {
	return binary.BigEndian.AppendUint64(key(kind), n)
}

func keyBytes(kind byte, b []byte) []byte { return append(key(kind), b...) }

func nodeKey(id string) []byte               { return keyBytes(kindNode, []byte(id)) }
func tokenKey(id []byte) []byte              { return keyBytes(kindToken, id) }
func driveKey(id []byte) []byte              { return keyBytes(kindDrive, id) }
func pgKey(id uint32) []byte                 { return key32(kindPG, id) }
func groupKey(id uint64) []byte              { return key64(kindGroup, id) }
func bucketKey(id uint64) []byte             { return key64(kindBucket, id) }
func pendingKey(id uint64) []byte            { return key64(kindPending, id) }
func lifecycleKey(id uint64) []byte          { return key64(kindLifecycle, id) }
func targetKey(name string) []byte           { return keyBytes(kindTarget, []byte(name)) }
func identityKey(k string) []byte            { return keyBytes(kindIdentity, []byte(k)) }
func goneKey(name string) []byte             { return keyBytes(kindGone, []byte(name)) }
func nameKey(name string) []byte             { return keyBytes(kindName, []byte(name)) }
func outcomeKey(id []byte) []byte            { return keyBytes(kindOutcome, id) }
func ageKey(atMS int64, id []byte) []byte    { return append(key64(kindAge, uint64(atMS)), id...) }
func ownerKey(owner, name string) []byte     { return append(ownerPrefix(owner), name...) }
func kindSpan(kind byte) (start, end []byte) { return key(kind), key(kind + 1) }

// ownerPrefix returns the prefix of the rows of one owner's buckets. Owners have at most nameBytesMax bytes.
func ownerPrefix(owner string) []byte {
	k := append(key(kindOwner), byte(len(owner)))
	return append(k, owner...)
}

// namedKey returns the key of the row that marks a bucket whose notification configuration names a target. The target's
// name must not be longer than a target's can be.
func namedKey(target string, bucket uint64) []byte {
	return binary.BigEndian.AppendUint64(namedPrefix(target), bucket)
}

// namedPrefix returns the prefix of the rows of one target.
func namedPrefix(target string) []byte {
	return append(append(key(kindNamed), byte(len(target))), target...)
}

// prefixEnd returns the first key after all keys that begin with prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return end[:i+1]
		}
	}
	return nil
}

// span returns the span of all rows of the system group.
func span() topology.KeySpan {
	return topology.KeySpan{Start: []byte{rowByte}, End: []byte{rowByte + 1}}
}

// driveID returns the drive ID in a row or command. ok is false if it has the wrong length or is zero.
func driveID(b []byte) (id storage.DriveID, ok bool) {
	if len(b) != len(id) {
		return id, false
	}
	copy(id[:], b)
	return id, !id.IsZero()
}
