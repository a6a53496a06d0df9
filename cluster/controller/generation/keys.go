package generation

import (
	"cairn/storage"
	"cairn/storage/topology"
)

// Keys is a topology.Bounds that survives JSON, which changes strings that are not UTF-8.
type Keys struct {
	StartBucket storage.BucketID `json:"start_bucket,omitempty"`
	StartKey    []byte           `json:"start_key,omitempty"`
	EndBucket   storage.BucketID `json:"end_bucket,omitempty"`
	EndKey      []byte           `json:"end_key,omitempty"`
}

// KeysOf converts bounds.
func KeysOf(b topology.Bounds) Keys {
	return Keys{b.Start.Bucket, []byte(b.Start.Key), b.End.Bucket, []byte(b.End.Key)}
}

// Bounds is the reverse of KeysOf.
func (k Keys) Bounds() topology.Bounds {
	return topology.Bounds{
		Start: topology.Pos{Bucket: k.StartBucket, Key: storage.Key(k.StartKey)},
		End:   topology.Pos{Bucket: k.EndBucket, Key: storage.Key(k.EndKey)},
	}
}

// Overlaps reports whether any key is in both.
func (k Keys) Overlaps(b topology.Bounds) bool {
	own := k.Bounds()
	return own.Contains(b.Start) || b.Contains(own.Start)
}

// touches reports whether a range with any of these keys has continued.
func (a Ancestor) touches(keys topology.Bounds) bool {
	for id, cut := range a.Cuts {
		if id != topology.SystemGroup && cut.Keys.Overlaps(keys) {
			return true
		}
	}
	return false
}

// encloses reports whether a range with all of these keys has continued.
func (a Ancestor) encloses(keys topology.Bounds) bool {
	for id, cut := range a.Cuts {
		b := cut.Keys.Bounds()
		ends := b.End == topology.Pos{} || (keys.End != topology.Pos{} && keys.End.Compare(b.End) <= 0)
		if id != topology.SystemGroup && b.Contains(keys.Start) && ends {
			return true
		}
	}
	return false
}
