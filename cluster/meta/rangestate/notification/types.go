package notification

import (
	"strings"
)

// Type is the type of an event. The numbers are stored in rows and never change.
type Type uint8

// The events of S3 that can occur in cairn.
const (
	ObjectCreatedPut                       Type = 1
	ObjectCreatedPost                      Type = 2
	ObjectCreatedCopy                      Type = 3
	ObjectCreatedCompleteMultipartUpload   Type = 4
	ObjectRemovedDelete                    Type = 5 // of a version, or of an object in a bucket without versions
	ObjectRemovedDeleteMarkerCreated       Type = 6
	ObjectRestorePost                      Type = 7 // a restore was requested
	ObjectRestoreCompleted                 Type = 8
	ObjectRestoreDelete                    Type = 9 // the restored copy expired
	LifecycleTransition                    Type = 10
	LifecycleExpirationDelete              Type = 11
	LifecycleExpirationDeleteMarkerCreated Type = 12
	IntelligentTiering                     Type = 13 // to an archive tier
	ObjectTaggingPut                       Type = 14
	ObjectTaggingDelete                    Type = 15
	ObjectACLPut                           Type = 16
	ReplicationFailed                      Type = 17 // the first attempt to send a change failed
	ReplicationMissedThreshold             Type = 18 // a change has not arrived within its rule's threshold
	ReplicationAfterThreshold              Type = 19 // such a change has arrived

	// Only rules of MinIO select the following types.
	ObjectRetentionPut Type = 20
	ObjectLegalHoldPut Type = 21

	s3TypesEnd = 20
	typesEnd   = 22
)

// kind contains the properties of a type.
type kind struct {
	name    string // the name in S3, without s3:
	bridge  string // the detail-type in EventBridge; empty: S3 does not send the event there
	version string // of the record
	object  part   // the properties of the object in a record, in addition to its names
}

// part selects the properties of an object that an event contains.
type part uint8

const (
	names   part = iota // none: the object no longer exists
	marker              // the ETag that S3 gives delete markers
	tag                 // the ETag
	content             // size and ETag
)

// Versions of the S3 record.
const (
	versionFirst       = "2.1"
	versionReplication = "2.2"
	versionLater       = "2.3" // for events that S3 added later
)

// kinds contains the properties of all types.
var kinds = [typesEnd]kind{
	ObjectCreatedPut:                       {"ObjectCreated:Put", "Object Created", versionFirst, content},
	ObjectCreatedPost:                      {"ObjectCreated:Post", "Object Created", versionFirst, content},
	ObjectCreatedCopy:                      {"ObjectCreated:Copy", "Object Created", versionFirst, content},
	ObjectCreatedCompleteMultipartUpload:   {"ObjectCreated:CompleteMultipartUpload", "Object Created", versionFirst, content},
	ObjectRemovedDelete:                    {"ObjectRemoved:Delete", "Object Deleted", versionFirst, names},
	ObjectRemovedDeleteMarkerCreated:       {"ObjectRemoved:DeleteMarkerCreated", "Object Deleted", versionFirst, marker},
	ObjectRestorePost:                      {"ObjectRestore:Post", "Object Restore Initiated", versionFirst, content},
	ObjectRestoreCompleted:                 {"ObjectRestore:Completed", "Object Restore Completed", versionFirst, content},
	ObjectRestoreDelete:                    {"ObjectRestore:Delete", "Object Restore Expired", versionLater, content},
	LifecycleTransition:                    {"LifecycleTransition", "Object Storage Class Changed", versionLater, content},
	LifecycleExpirationDelete:              {"LifecycleExpiration:Delete", "Object Deleted", versionLater, names},
	LifecycleExpirationDeleteMarkerCreated: {"LifecycleExpiration:DeleteMarkerCreated", "Object Deleted", versionLater, marker},
	IntelligentTiering:                     {"IntelligentTiering", "Object Access Tier Changed", versionLater, content},
	ObjectTaggingPut:                       {"ObjectTagging:Put", "Object Tags Added", versionLater, tag},
	ObjectTaggingDelete:                    {"ObjectTagging:Delete", "Object Tags Deleted", versionLater, tag},
	ObjectACLPut:                           {"ObjectAcl:Put", "Object ACL Updated", versionLater, tag},
	ReplicationFailed:                      {"Replication:OperationFailedReplication", "", versionReplication, content},
	ReplicationMissedThreshold:             {"Replication:OperationMissedThreshold", "", versionReplication, content},
	ReplicationAfterThreshold:              {"Replication:OperationReplicatedAfterThreshold", "", versionReplication, content},
	ObjectRetentionPut:                     {"ObjectRetention:Put", "", versionLater, tag},
	ObjectLegalHoldPut:                     {"ObjectLegalHold:Put", "", versionLater, tag},
}

// Bridged reports whether EventBridge gets events of this type.
func (t Type) Bridged() bool { return t.kind().bridge != "" }

// String returns the name in S3 without the s3: prefix, or "" for an invalid type.
func (t Type) String() string { return t.kind().name }

// kind returns the properties of a type, or the zero value for an invalid type.
func (t Type) kind() kind {
	if t < typesEnd {
		return kinds[t]
	}
	return kind{}
}

// s3Prefix is the prefix of events in a configuration.
const s3Prefix = "s3:"

// set is a set of types.
type set uint32

// eventsOf returns the types that an event selects in a rule of MinIO or of S3.
func eventsOf(minio bool, event string) (set, error) {
	if minio {
		return minioEvents(event)
	}
	return events(event)
}

// events returns the types that an event of a configuration selects. Errors: *Invalid, *Unsupported.
func events(event string) (set, error) {
	if unsupported(event) {
		return 0, &Unsupported{event}
	}
	name, ok := strings.CutPrefix(event, s3Prefix)
	if !ok || name == "" {
		return 0, unknownEvent(event)
	}
	family, all := strings.CutSuffix(name, "*")
	var found set
	n := 0
	for t := Type(1); t < s3TypesEnd; t++ {
		if s := t.String(); s == name || all && strings.HasSuffix(family, ":") && strings.HasPrefix(s, family) {
			found |= 1 << t
			n++
		}
	}
	if n == 0 || all && n == 1 { // there is no s3:ObjectAcl:*
		return 0, unknownEvent(event)
	}
	return found, nil
}

func unknownEvent(event string) error {
	return invalid("There is no such event.", "Event", event)
}

// unsupported reports whether an event exists in S3 but can never occur in cairn.
func unsupported(event string) bool {
	switch event {
	case "s3:ReducedRedundancyLostObject", "s3:Replication:OperationNotTracked",
		"s3:ObjectAnnotation:*", "s3:ObjectAnnotation:Put", "s3:ObjectAnnotation:Delete", "s3:ObjectRetention:Put",
		"s3:MultipartUpload:*", "s3:MultipartUpload:PartUploaded", "s3:MultipartUpload:PartCopied", "s3:MultipartUpload:Aborted":
		return true
	}
	return false
}
