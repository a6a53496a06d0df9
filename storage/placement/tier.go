package placement

import (
	"cmp"

	"cairn/proto/metapb"
	"cairn/storage"
)

// PlaceOf returns the class whose placement groups store the data of a version. For INTELLIGENT_TIERING, this depends
// on its tier.
func PlaceOf(class storage.StorageClass, tier metapb.Tiering_Tier) storage.StorageClass {
	if class != storage.IntelligentTiering {
		return class
	}
	switch tier {
	case metapb.Tiering_INFREQUENT:
		return storage.StandardIA
	case metapb.Tiering_ARCHIVE_INSTANT:
		return storage.GlacierIR
	case metapb.Tiering_ARCHIVE:
		return storage.Glacier
	case metapb.Tiering_DEEP_ARCHIVE:
		return storage.DeepArchive
	}
	return storage.Standard
}

// ClassOfRow returns the class whose placement groups store the data of a version, or of an upload, which has no tiering.
func ClassOfRow(a *metapb.Attributes, t *metapb.Tiering) storage.StorageClass {
	return PlaceOf(cmp.Or(storage.StorageClass(a.GetStorageClass()), storage.Standard), t.GetTier())
}
