package notification

import (
	"strings"

	"cairn/proto/metapb"
)

// MinIO names an event target arn:minio:sqs:REGION:NAME:KIND. cairn stores that as arn:aws:sqs:REGION:minio-KIND:NAME,
// which every release understands, and returns the original form, because mc finds a rule by its ARN.
const (
	minioQueue   = "arn:minio:sqs:"
	minioAccount = "minio-"
)

// StoredARN returns the form in which a client's ARN is stored, and whether it is an ARN of MinIO.
func StoredARN(arn string) (stored string, minio bool) {
	rest, is := strings.CutPrefix(arn, minioQueue)
	if part := strings.Split(rest, ":"); is && len(part) == 3 {
		return "arn:aws:sqs:" + part[0] + ":" + minioAccount + part[2] + ":" + part[1], true
	}
	return arn, false
}

// ShownARN reverses StoredARN.
func ShownARN(stored string) string {
	arn, _ := ParseARN(stored)
	if kind, is := strings.CutPrefix(arn.Account, minioAccount); is && arn.Kind == metapb.NotificationRule_KIND_QUEUE {
		return minioQueue + arn.Region + ":" + arn.Name + ":" + kind
	}
	return stored
}

// minioName returns the name of a type in MinIO's rules and messages. Types that MinIO lacks keep their names.
func (t Type) minioName() string {
	switch t {
	case ObjectTaggingPut:
		return "s3:ObjectCreated:PutTagging"
	case ObjectTaggingDelete:
		return "s3:ObjectCreated:DeleteTagging"
	case ObjectRetentionPut:
		return "s3:ObjectCreated:PutRetention"
	case ObjectLegalHoldPut:
		return "s3:ObjectCreated:PutLegalHold"
	case LifecycleExpirationDelete:
		return "s3:ObjectRemoved:Delete"
	case LifecycleExpirationDeleteMarkerCreated:
		return "s3:ObjectRemoved:DeleteMarkerCreated"
	case LifecycleTransition:
		return "s3:ObjectTransition:Complete"
	}
	return s3Prefix + t.String()
}

// minioEvents is like events, for a rule of MinIO. It also accepts the names that only S3 has.
func minioEvents(event string) (set, error) {
	var found set
	family, all := strings.CutSuffix(event, ":*")
	for t := Type(1); t < typesEnd; t++ {
		name := t.minioName()
		inFamily := all && family == name[:strings.LastIndexByte(name, ':')] && family != "s3"
		if name == event || inFamily && t != ObjectRestoreDelete { // MinIO's s3:ObjectRestore:* lacks it
			found |= 1 << t
		}
	}
	if found == 0 {
		return events(event)
	}
	return found, nil
}

// MinIOEventDifference reports whether cairn accepts an event in a rule of MinIO. difference names the messages that
// only MinIO sends for it, or is empty.
func MinIOEventDifference(event string) (accepted bool, difference string) {
	if _, err := minioEvents(event); err != nil {
		return false, "cairn sends no events of the type " + event
	}
	switch event {
	case "s3:ObjectRemoved:*":
		difference = "cairn sends no event for a delete that removes nothing (s3:ObjectRemoved:NoOP)"
	case "s3:ObjectTransition:*":
		difference = "cairn sends no event for a failed transition"
	case "s3:Replication:*":
		difference = "cairn sends events only for failed and late replication"
	}
	return true, difference
}

// SameFilterInS3 reports whether S3 and MinIO give the characters of a prefix or suffix the same meaning.
func SameFilterInS3(value string) bool { return !strings.ContainsAny(value, wildcards+"%+") }

// SameKeysAtMinIO reports whether a filter is certain to select the same keys in a rule of S3 and in one of MinIO.
func SameKeysAtMinIO(prefix, suffix string) bool {
	for i := range len(suffix) {
		if strings.HasSuffix(prefix, suffix[:i+1]) { // only in S3 can the two share a part of the key
			return false
		}
	}
	return SameFilterInS3(prefix + suffix)
}
