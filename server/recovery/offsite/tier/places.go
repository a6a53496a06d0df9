package tier

import (
	"slices"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
)

// onDrives is the place of data that is in no repository.
const onDrives repository.ID = 0

// Places contains the repository of each remote class. All other classes belong on the drives.
type Places map[storage.StorageClass]repository.ID

// PlacesOf returns the places that attachments assign.
func PlacesOf(all []*offsite.Attachment) Places {
	places := Places{}
	for _, a := range all {
		for _, class := range a.Classes {
			places[class] = a.ID
		}
	}
	return places
}

// CanBeRemote reports whether a class can be assigned to a repository. STANDARD and INTELLIGENT_TIERING have the data that
// clients use most, which must not depend on a provider.
func CanBeRemote(class storage.StorageClass) bool {
	remote := []storage.StorageClass{storage.StandardIA, storage.OnezoneIA, storage.GlacierIR, storage.Glacier, storage.DeepArchive}
	return slices.Contains(remote, class)
}

// IsArchive reports whether a provider is expected to archive the data of a class.
func IsArchive(class storage.StorageClass) bool {
	return class == storage.Glacier || class == storage.DeepArchive
}
