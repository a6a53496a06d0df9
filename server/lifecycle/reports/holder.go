package reports

import (
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
)

// holderShare is the part of all stored bytes, one in this many, from which on a holder is worth naming.
const holderShare = 10

// largestHolder returns the bucket whose old versions, uploads or history take the most space, or nil if current objects
// take almost all of it. The caller adds the name of the bucket.
func largestHolder(buckets map[storage.BucketID]*metapb.CounterRow) (largest *status.Holder, bucket storage.BucketID) {
	var all int64
	for id, row := range buckets {
		all += row.Bytes + row.UploadBytes + row.HiddenBytes
		old := status.Holder{Kind: status.HeldByVersions, Count: row.Versions, Estimated: row.Objects > 0}
		if row.Versions > 0 { // only their number is counted
			old.Bytes = int64(float64(row.Bytes) * float64(row.Versions) / float64(row.Versions+row.Objects))
		}
		for _, h := range []status.Holder{old, {Kind: status.HeldByUploads, Count: row.Uploads, Bytes: row.UploadBytes},
			{Kind: status.HeldByHistory, Count: row.Hidden, Bytes: row.HiddenBytes}} {
			if id != 0 && h.Bytes > 0 && (largest == nil || h.Bytes > largest.Bytes || (h.Bytes == largest.Bytes && id < bucket)) {
				largest, bucket = &h, id
			}
		}
	}
	if largest == nil || largest.Bytes < all/holderShare {
		return nil, 0
	}
	return largest, bucket
}
