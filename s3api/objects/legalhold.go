package objects

import (
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
)

// LegalHoldStatus returns ON or OFF, or "" if the version's legal hold was never set.
func (o *Object) LegalHoldStatus() string {
	switch {
	case o.Attributes.GetLegalHold():
		return "ON"
	case o.HoldChanged || o.Attributes.GetLegalHoldOff():
		return "OFF"
	}
	return ""
}

// storableAttributes returns the attributes of a new version, without a legal hold of OFF that the bucket cannot have.
// It does not change a.
func (s *Store) storableAttributes(b *Bucket, a *metapb.Attributes) *metapb.Attributes {
	if a.GetLegalHoldOff() && !b.Lock.Enabled {
		a = proto.CloneOf(a)
		a.LegalHoldOff = false
	}
	return a
}
