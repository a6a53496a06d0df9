package notification

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"strconv"
	"time"

	"cairn/proto/metapb"
)

// Event is an event of an object. Times are Unix milliseconds. A string is empty if there is no value.
type Event struct {
	Type      Type
	TimeMS    int64
	Region    string
	Bucket    string
	Owner     string // the account that owns the bucket
	Account   string // the number of that account; empty: Owner
	Key       string
	VersionID string // only for buckets that have had versions
	Size      uint64 // bytes
	ETag      string // without quotes
	Seq       uint64 // orders the events of a key, together with N: see Sequencer
	N         uint16

	// Properties of the request that caused the event. If the store caused the event itself, only the IDs are set.
	Principal string
	User      string // the name of the user, or else the access key
	SourceIP  string
	RequestID string
	HostID    string

	// StorageClass is the new class for LifecycleTransition. For restores, it is the class of the archived object.
	StorageClass    string
	RestoreExpiryMS int64  // ObjectRestore:Completed: when the copy expires
	AccessTier      string // IntelligentTiering: the new tier, for example ARCHIVE_ACCESS

	Replication *metapb.ReplicationEvent // Replication:*; read-only
	Attributes  *metapb.Attributes       // see ReportedAttributes; read-only
}

// shownVersionID returns the version ID in messages. As in S3, they do not name the null version.
func (e *Event) shownVersionID() string {
	if e.VersionID == "null" {
		return ""
	}
	return e.VersionID
}

// service replaces the requester if the store causes an event itself.
const service = "s3.amazonaws.com"

// markerETag is the ETag that S3 returns for delete markers: the MD5 of an empty text.
const markerETag = "d41d8cd98f00b204e9800998ecf8427e"

// Sequencer returns a string that orders the events of one key: the earlier event has the lesser string. seq is a
// number that increases with each command in the range of the key, even after splits of the range. n counts the events
// of one command. The result always has 20 upper-case hex digits. S3 tells clients to pad the strings with zeros on the
// right before they compare them, which gives the same order.
func Sequencer(seq uint64, n uint16) string { return string(appendSequencer(nil, seq, n)) }

func appendSequencer(b []byte, seq uint64, n uint16) []byte {
	const digits = "0123456789ABCDEF"
	for shift := 60; shift >= 0; shift -= 4 {
		b = append(b, digits[seq>>shift&15])
	}
	for shift := 12; shift >= 0; shift -= 4 {
		b = append(b, digits[n>>shift&15])
	}
	return b
}

// ID returns the unique ID of an event, which is the same each time the event is sent. It has the form of a UUID
// (version 8, RFC 9562).
func (e *Event) ID() string {
	b := make([]byte, 0, 512)
	for _, s := range [...]string{e.Region, e.Owner, e.Bucket, e.Key, e.VersionID} {
		b = binary.BigEndian.AppendUint64(b, uint64(len(s)))
		b = append(b, s...)
	}
	b = binary.BigEndian.AppendUint64(append(b, byte(e.Type)), e.Seq)
	b = binary.BigEndian.AppendUint16(b, e.N)
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(b, uint64(e.TimeMS)))
	u := sum[:16]
	u[6] = u[6]&0x0f | 0x80
	u[8] = u[8]&0x3f | 0x80
	var text [36]byte
	for i, at := 0, 0; i < len(u); i++ {
		if i == 4 || i == 6 || i == 8 || i == 10 {
			text[at] = '-'
			at++
		}
		hex.Encode(text[at:], u[i:i+1])
		at += 2
	}
	return string(text[:])
}

// appendRecord appends the S3 record of an event. The order of the fields is also the same as in S3. It does not use
// encoding/json, which would take three times as long: there is one record for each event that is delivered.
func (e *Event) appendRecord(b []byte, configurationID string) []byte {
	b = appendField(b, `{"eventVersion":`, e.Type.kind().version)
	b = appendField(b, `,"eventSource":"aws:s3","awsRegion":`, e.Region)
	b = appendMilliseconds(append(b, `,"eventTime":"`...), e.TimeMS)
	b = appendField(b, `","eventName":`, e.Type.String())
	b = appendField(b, `,"userIdentity":{"principalId":`, cmp.Or(e.Principal, service))
	b = appendField(b, `},"requestParameters":{"sourceIPAddress":`, cmp.Or(e.SourceIP, service))
	b = appendField(b, `},"responseElements":{"x-amz-request-id":`, e.RequestID)
	b = appendField(b, `,"x-amz-id-2":`, e.HostID)
	b = appendField(b, `},"s3":{"s3SchemaVersion":"1.0","configurationId":`, configurationID)
	b = appendField(b, `,"bucket":{"name":`, e.Bucket)
	b = appendField(b, `,"ownerIdentity":{"principalId":`, e.Owner)
	b = appendField(b, `},"arn":`, bucketARN(e.Bucket))
	b = append(appendKey(append(b, `},"object":{"key":"`...), e.Key), '"') // an encoded key needs no escaping
	size, etag := e.object()
	if size != nil {
		b = strconv.AppendUint(append(b, `,"size":`...), *size, 10)
	}
	if etag != "" {
		b = appendField(b, `,"eTag":`, etag)
	}
	if id := e.shownVersionID(); id != "" {
		b = appendField(b, `,"versionId":`, id)
	}
	b = append(appendSequencer(append(b, `,"sequencer":"`...), e.Seq, e.N), `"}}`...)
	switch e.Type {
	case ObjectRestoreCompleted:
		b = appendMilliseconds(append(b, `,"glacierEventData":{"restoreEventData":{"lifecycleRestorationExpiryTime":"`...), e.RestoreExpiryMS)
		b = append(appendField(b, `","lifecycleRestoreStorageClass":`, e.StorageClass), "}}"...)
	case LifecycleTransition:
		b = append(appendField(b, `,"lifecycleEventData":{"transitionEventData":{"destinationStorageClass":`, e.StorageClass), "}}"...)
	case IntelligentTiering:
		b = append(appendField(b, `,"intelligentTieringEventData":{"destinationAccessTier":`, e.AccessTier), '}')
	case ReplicationFailed, ReplicationMissedThreshold, ReplicationAfterThreshold:
		b = e.appendReplication(b)
	}
	return append(b, '}')
}

// appendReplication appends the replicationEventData of a record. Durations are in the format of ISO 8601.
func (e *Event) appendReplication(b []byte) []byte {
	r := e.Replication
	b = appendField(b, `,"replicationEventData":{"replicationRuleId":`, r.GetRule())
	b = appendField(b, `,"destinationBucket":`, r.GetDestination())
	b = appendField(b, `,"s3Operation":`, r.GetOperation())
	b = append(appendMilliseconds(append(b, `,"requestTime":"`...), r.GetRequestMs()), '"')
	if e.Type == ReplicationFailed {
		return append(appendField(b, `,"failureReason":`, r.GetFailure()), '}')
	}
	b = append(strconv.AppendUint(append(b, `,"threshold":"PT`...), uint64(r.GetThresholdMinutes()), 10), `M"`...)
	if e.Type == ReplicationAfterThreshold {
		b = append(strconv.AppendInt(append(b, `,"replicationTime":"PT`...), max(0, e.TimeMS-r.GetRequestMs())/1000, 10), `S"`...)
	}
	return append(b, '}')
}

// appendField appends lead, which is the JSON before a string, and the string s.
func appendField(b []byte, lead, s string) []byte {
	b = append(b, lead...)
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c < ' ', c >= 0x7f, c == '"', c == '\\', c == '<', c == '>', c == '&':
			return append(b, encode(s)...)
		}
	}
	b = append(b, '"')
	b = append(b, s...)
	return append(b, '"')
}

// object returns the size and ETag in the record of the event.
func (e *Event) object() (size *uint64, etag string) {
	switch e.Type.kind().object {
	case content:
		return &e.Size, e.ETag
	case tag:
		return nil, e.ETag
	case marker:
		return nil, markerETag
	}
	return nil, ""
}

// recordBytes is the maximum size of most records.
const recordBytes = 1024

// Records returns the message that S3 sends for an event that a rule selects, as JSON.
func (e *Event) Records(configurationID string) []byte {
	b := append(make([]byte, 0, recordBytes), `{"Records":[`...)
	return append(e.appendRecord(b, configurationID), "]}"...)
}

// TestMessage returns the message that S3 sends to a target when a client stores a configuration with that target, as
// JSON.
func TestMessage(bucket, requestID, hostID string, timeMS int64) []byte {
	return encode(struct {
		Service, Event, Time, Bucket string
		RequestID                    string `json:"RequestId"`
		HostID                       string `json:"HostId"`
	}{"Amazon S3", s3Prefix + "TestEvent", string(appendMilliseconds(nil, timeMS)), bucket, requestID, hostID})
}

// bridge is an event in the format of EventBridge.
type bridge struct {
	Version    string       `json:"version"`
	ID         string       `json:"id"`
	DetailType string       `json:"detail-type"`
	Source     string       `json:"source"`
	Account    string       `json:"account"`
	Time       string       `json:"time"`
	Region     string       `json:"region"`
	Resources  []string     `json:"resources"`
	Detail     bridgeDetail `json:"detail"`
}

type bridgeDetail struct {
	Version      string `json:"version"`
	EventVersion string `json:"event-version"`
	Bucket       struct {
		Name string `json:"name"`
	} `json:"bucket"`
	Object struct {
		Key       string  `json:"key"`
		Size      *uint64 `json:"size,omitempty"`
		ETag      string  `json:"etag,omitempty"`
		VersionID string  `json:"version-id,omitempty"`
		Sequencer string  `json:"sequencer"`
	} `json:"object"`
	RequestID        string `json:"request-id"`
	Requester        string `json:"requester"`
	SourceIP         string `json:"source-ip-address,omitempty"`
	Reason           string `json:"reason,omitempty"`
	DeletionType     string `json:"deletion-type,omitempty"`
	RestoreExpiry    string `json:"restore-expiry-time,omitempty"`
	SourceClass      string `json:"source-storage-class,omitempty"`
	DestinationClass string `json:"destination-storage-class,omitempty"`
	DestinationTier  string `json:"destination-access-tier,omitempty"`
}

// EventBridge returns the event as S3 sends it to EventBridge, as JSON. The key is not encoded. Bytes that are not
// UTF-8 become U+FFFD.
func (e *Event) EventBridge() []byte {
	b := &bridge{
		Version:    "0",
		ID:         e.ID(),
		DetailType: e.Type.kind().bridge,
		Source:     "aws.s3",
		Account:    cmp.Or(e.Account, e.Owner),
		Time:       seconds(e.TimeMS),
		Region:     e.Region,
		Resources:  []string{bucketARN(e.Bucket)},
	}
	d := &b.Detail
	d.Version, d.EventVersion = "0", "1.0"
	d.Bucket.Name = e.Bucket
	o := &d.Object
	o.Key, o.VersionID, o.Sequencer = e.Key, e.shownVersionID(), Sequencer(e.Seq, e.N)
	o.Size, o.ETag = e.object()
	d.RequestID, d.Requester, d.SourceIP = e.RequestID, cmp.Or(e.Principal, service), e.SourceIP
	d.Reason, d.DeletionType = e.why()
	switch e.Type {
	case ObjectRestoreCompleted:
		d.RestoreExpiry, d.SourceClass = seconds(e.RestoreExpiryMS), e.StorageClass
	case ObjectRestorePost:
		d.SourceClass = e.StorageClass
	case LifecycleTransition:
		d.DestinationClass = e.StorageClass
	case IntelligentTiering:
		d.DestinationTier = e.AccessTier
	}
	return encode(b)
}

// why returns the operation that created or removed the object, and the kind of removal.
func (e *Event) why() (reason, deletion string) {
	const (
		gone    = "Permanently Deleted"
		covered = "Delete Marker Created"
		expired = "Lifecycle Expiration"
	)
	switch e.Type {
	case ObjectCreatedPut:
		return "PutObject", ""
	case ObjectCreatedPost:
		return "POST Object", ""
	case ObjectCreatedCopy:
		return "CopyObject", ""
	case ObjectCreatedCompleteMultipartUpload:
		return "CompleteMultipartUpload", ""
	case ObjectRemovedDelete:
		return "DeleteObject", gone
	case ObjectRemovedDeleteMarkerCreated:
		return "DeleteObject", covered
	case LifecycleExpirationDelete:
		return expired, gone
	case LifecycleExpirationDeleteMarkerCreated:
		return expired, covered
	}
	return "", ""
}

// CloudEvent returns the event as a CloudEvents 1.0 message in structured mode: JSON of type
// application/cloudevents+json. Its attributes are those of the CloudEvents adapter for S3, except for the ID. The
// adapter uses the ID of the request, which is the same for many events if one request removes many objects.
func (e *Event) CloudEvent(configurationID string) []byte {
	return cloudEvent{
		ID:      e.ID(),
		Source:  "aws:s3." + e.Region + "." + e.Bucket,
		Type:    "com.amazonaws.s3." + e.Type.String(),
		Subject: string(appendKey(nil, e.Key)),
		Time:    string(appendMilliseconds(nil, e.TimeMS)),
		Data:    e.appendRecord(nil, configurationID),
	}.encode()
}

// CloudTestMessage returns a test message, which is JSON, as a CloudEvent, because targets that expect CloudEvents
// accept no other messages.
func CloudTestMessage(id string, timeMS int64, message []byte) []byte {
	return cloudEvent{ID: id, Source: "aws:s3", Type: "com.amazonaws.s3.TestEvent", Time: string(appendMilliseconds(nil, timeMS)), Data: message}.encode()
}

type cloudEvent struct {
	SpecVersion string          `json:"specversion"`
	ID          string          `json:"id"`
	Source      string          `json:"source"`
	Type        string          `json:"type"`
	Subject     string          `json:"subject,omitempty"`
	Time        string          `json:"time"`
	ContentType string          `json:"datacontenttype"`
	Data        json.RawMessage `json:"data"`
}

func (c cloudEvent) encode() []byte {
	c.SpecVersion, c.ContentType = "1.0", "application/json"
	return encode(c)
}

// appendKey appends a key as it is encoded in records: like a form value, except for the slash.
func appendKey(b []byte, key string) []byte {
	const upperHex = "0123456789ABCDEF"
	for i := 0; i < len(key); i++ {
		switch c := key[i]; {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.', c == '*', c == '/':
			b = append(b, c)
		case c == ' ':
			b = append(b, '+')
		default:
			b = append(b, '%', upperHex[c>>4], upperHex[c&15])
		}
	}
	return b
}

func bucketARN(bucket string) string { return "arn:aws:s3:::" + bucket }

func appendMilliseconds(b []byte, ms int64) []byte {
	return time.UnixMilli(ms).UTC().AppendFormat(b, "2006-01-02T15:04:05.000Z")
}

func seconds(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

// encode returns v as JSON. In this package, v contains only strings and numbers, which can always be encoded.
func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}
