package status

// ClassUsage is what is stored in one storage class, and what was. The sums are approximately current: they may or may
// not include concurrent writes.
type ClassUsage struct {
	Class       string `json:"class"`
	Objects     int64  `json:"objects"`  // current versions
	Versions    int64  `json:"versions"` // noncurrent ones
	Markers     int64  `json:"markers"`  // delete markers, all counted as STANDARD
	Bytes       int64  `json:"bytes"`    // of all versions, as users count them
	Uploads     int64  `json:"uploads"`  // multipart uploads in progress
	UploadBytes int64  `json:"upload_bytes"`
	DriveBytes  int64  `json:"drive_bytes"` // of the shards of both and of history

	// OffsiteBytes is the size of the data that is only in a bucket elsewhere, uncompressed and with the overhead of its
	// encryption. DriveBytes and SavedBytes omit it.
	OffsiteBytes int64 `json:"offsite_bytes,omitempty"`

	// SavedBytes is how much more the same data would take in the present layout of STANDARD. It can be negative.
	SavedBytes int64 `json:"saved_bytes"`
	// EstimatedBytes is the size of the data whose part of DriveBytes and SavedBytes is estimated from the layout of the
	// class: uploads in progress, and versions from before format 6.
	EstimatedBytes int64 `json:"estimated_bytes"`

	// Removed versions and delete markers that history keeps, in addition to those above.
	HistoryVersions int64 `json:"history_versions,omitempty"`
	HistoryBytes    int64 `json:"history_bytes,omitempty"`

	// Values that only increase.
	EarlyByteDays float64 `json:"early_byte_days"` // bytes that left the class before its minimum number of days, times the days that were left
	RestoredBytes uint64  `json:"restored_bytes"`  // of archived versions whose restore was started
}

// BucketUsage is the usage of a bucket, by class. It omits classes that never contained anything.
type BucketUsage struct {
	Bucket  string       `json:"bucket"`
	Owner   string       `json:"-"`                 // ID of the account
	Deleted bool         `json:"deleted,omitempty"` // sum of all deleted buckets, without a name
	Classes []ClassUsage `json:"classes"`
}

// UsageTotal is the sum of all buckets.
type UsageTotal struct {
	Buckets int64        `json:"buckets"`
	Day     string       `json:"day"` // length of a day for the minimum durations
	Classes []ClassUsage `json:"classes"`
	// Live and dead bytes of shards on the drives of all nodes that responded; absent if the request was for one bucket.
	Drives *DriveUse `json:"drives,omitempty"`
	// The buckets elsewhere that the store uses; absent if the request was for one bucket.
	Repositories []RepositoryUsage `json:"repositories,omitempty"`
}

// RepositoryUsage is what a provider bills for the bucket of a backup or tier. Requests and traffic count since the store
// began to use it.
type RepositoryUsage struct {
	Location      string `json:"location"`     // SITE/BUCKET/PREFIX
	StoredBytes   int64  `json:"stored_bytes"` // after the last round, including what only earlier rounds need
	Reads         int64  `json:"reads"`
	Writes        int64  `json:"writes"` // PUT, LIST and DELETE
	Retrievals    int64  `json:"retrievals"`
	SentBytes     int64  `json:"sent_bytes"`
	ReceivedBytes int64  `json:"received_bytes"`
}

// DriveUse is the measured size of the shards on drives.
type DriveUse struct {
	Live   int64 `json:"live"`
	Dead   int64 `json:"dead"`   // removed, but not reclaimed yet
	Silent int   `json:"silent"` // drives that are not counted, because their nodes did not respond
}

// Add adds another usage of the same class.
func (c *ClassUsage) Add(o *ClassUsage) {
	c.Objects += o.Objects
	c.Versions += o.Versions
	c.Markers += o.Markers
	c.Bytes += o.Bytes
	c.Uploads += o.Uploads
	c.UploadBytes += o.UploadBytes
	c.HistoryVersions += o.HistoryVersions
	c.HistoryBytes += o.HistoryBytes
	c.DriveBytes += o.DriveBytes
	c.OffsiteBytes += o.OffsiteBytes
	c.SavedBytes += o.SavedBytes
	c.EstimatedBytes += o.EstimatedBytes
	c.EarlyByteDays += o.EarlyByteDays
	c.RestoredBytes += o.RestoredBytes
}
