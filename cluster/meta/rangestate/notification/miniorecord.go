package notification

import (
	"cmp"
	"fmt"
	"net/textproto"
	"net/url"
	"strconv"
	"strings"

	"cairn/proto/metapb"
)

// ReportedAttributes returns the attributes of a version that messages contain, or nil if it has none of them. The
// result shares memory with a.
func ReportedAttributes(a *metapb.Attributes) *metapb.Attributes {
	if a.GetContentType() == "" && len(a.GetHeaders())+len(a.GetUser()) == 0 {
		return nil
	}
	return &metapb.Attributes{ContentType: a.ContentType, Headers: a.Headers, User: a.User}
}

// minioSequencerBase puts cairn's sequencers after MinIO's, which are Unix nanoseconds and stay below it until 2116.
// Like those, they have 16 hex digits, because receivers read them as 64-bit numbers. That leaves no room for Event.N,
// which is not needed: each event in an outbox has its own Seq.
const minioSequencerBase = 1 << 62

// MinIO returns the event as MinIO sends it to webhooks and brokers, as JSON.
func (e *Event) MinIO() []byte {
	name, user := e.Type.minioName(), cmp.Or(e.User, e.Principal)
	b := appendField(make([]byte, 0, 2*recordBytes), `{"EventName":`, name)
	b = appendField(b, `,"Key":`, e.Bucket+"/"+e.Key)
	b = appendField(b, `,"Records":[{"eventVersion":"2.0","eventSource":"minio:s3","awsRegion":`, e.Region)
	b = appendMilliseconds(append(b, `,"eventTime":"`...), e.TimeMS)
	b = appendField(b, `","eventName":`, name)
	b = appendField(b, `,"userIdentity":{"principalId":`, user)
	b = appendField(b, `},"requestParameters":{"principalId":`, user)
	b = appendField(b, `,"region":`, e.Region)
	b = appendField(b, `,"sourceIPAddress":`, e.SourceIP)
	b = appendField(b, `},"responseElements":{"x-amz-id-2":`, e.HostID)
	b = appendField(b, `,"x-amz-request-id":`, e.RequestID)
	// cairn has no values for the empty fields, but receivers may require them.
	b = append(b, `,"x-minio-deployment-id":"","x-minio-origin-endpoint":""`...)
	b = appendField(b, `},"s3":{"s3SchemaVersion":"1.0","configurationId":"Config","bucket":{"name":`, e.Bucket)
	b = appendField(b, `,"ownerIdentity":{"principalId":`, user)
	b = appendField(b, `},"arn":`, bucketARN(e.Bucket))
	b = appendField(b, `},"object":{"key":`, url.QueryEscape(e.Key))
	if object := e.Type.kind().object; object == tag || object == content {
		b = e.appendMinIOContent(b)
	}
	if id := e.shownVersionID(); id != "" {
		b = appendField(b, `,"versionId":`, id)
	}
	b = fmt.Appendf(b, `,"sequencer":"%X`, minioSequencerBase+e.Seq)
	b = appendField(b, `"}},"source":{"host":`, e.SourceIP)
	return append(b, `,"port":"","userAgent":""}}]}`...)
}

// appendMinIOContent appends the fields of an object that still exists.
func (e *Event) appendMinIOContent(b []byte) []byte {
	if e.Size > 0 {
		b = strconv.AppendUint(append(b, `,"size":`...), e.Size, 10)
	}
	contentType := cmp.Or(e.Attributes.GetContentType(), "binary/octet-stream")
	metadata := map[string]string{"content-type": contentType}
	for _, h := range e.Attributes.GetHeaders() {
		metadata[strings.ToLower(h.Name)] = h.Value
	}
	for _, m := range e.Attributes.GetUser() {
		metadata[textproto.CanonicalMIMEHeaderKey("x-amz-meta-"+m.Name)] = m.Value
	}
	b = appendField(b, `,"eTag":`, e.ETag)
	b = appendField(b, `,"contentType":`, contentType)
	return append(append(b, `,"userMetadata":`...), encode(metadata)...)
}
