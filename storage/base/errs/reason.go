package errs

// Reason tells apart errors of one Kind, or of one S3 error code, for which a client gets different responses. It is
// neither stored nor sent to other nodes.
type Reason uint8

// The reasons. Most errors have none.
const (
	_ Reason = iota

	UnsentChanges       // a bucket is not empty, because it has changes that are not replicated yet
	HistoryLeft         // a bucket is not empty, because its history has versions
	ReservedName        // of a bucket
	BadChecksumHeader   // the value of an x-amz-checksum- header or trailer is malformed
	ChecksumMismatch    // of the whole body or object, with the checksum of an x-amz-checksum- header or trailer
	BadTaggingHeader    // x-amz-tagging is malformed
	BadVersionID        // it is not one that the bucket can have
	BadVersioningStatus // it is neither Enabled nor Suspended
	NoLifecycleRules    // a lifecycle configuration is empty
	UnknownTransition   // a lifecycle rule names a storage class to which no transition leads
	RetentionInPast     // its date has passed
	IncompleteRetention // it has only a mode, or only a date
	VersionLocked       // by a retention or a legal hold
)

// Because sets the reason, and returns e.
func (e *Error) Because(r Reason) *Error {
	e.Reason = r
	return e
}
