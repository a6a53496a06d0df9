package s3err

import "cairn/storage/base/errs"

// The state machines reject a command with only a kind and a text. Both are stored in outcome rows, which must be equal
// on the replicas of all releases, so these texts serve as codes. No message is built from them.
const (
	rejectedWithoutLock       = "the bucket has no object lock configuration"
	rejectedSuspension        = "versioning cannot be suspended on a bucket with object lock"
	rejectedWithoutVersioning = "object lock needs versioning enabled"
)

// awsMessageOfRejection returns AWS's sentence for a rejection by a state machine, or "".
func awsMessageOfRejection(e *errs.Error) string {
	switch {
	case e.Kind == errs.InvalidRequest && e.Detail == rejectedWithoutLock:
		return "Bucket is missing ObjectLockConfiguration"
	case e.Kind == errs.InvalidState && e.Detail == rejectedSuspension:
		return "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed."
	case e.Kind == errs.InvalidState && e.Detail == rejectedWithoutVersioning:
		return "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration"
	}
	return ""
}
