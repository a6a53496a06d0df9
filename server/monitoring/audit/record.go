package audit

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/s3api"
	"cairn/s3api/auth/policy"
)

// Limits for the parts of a request that a record includes, in bytes.
const (
	textMax   = 2 << 10  // of one value
	paramMax  = 32 << 10 // of a parameter: policies are long
	paramsMax = 100 << 10
	whoMax    = 4096 // identities remembered
)

// records formats calls as CloudTrail does: each as one line of JSON. It is safe for concurrent use.
type records struct {
	region string
	random [10]byte // hexadecimal digits that all event IDs of this process share
	second atomic.Pointer[stamp]

	mu      sync.RWMutex
	who     map[whoKey][]byte // userIdentity as JSON
	numbers map[string]string // account numbers, by canonical ID
}

// whoKey contains everything that determines userIdentity.
type whoKey struct {
	identity  *policy.Identity
	account   string
	accessKey string
}

// stamp is a second as text. Most records are from the same second as the previous one.
type stamp struct {
	unix int64
	text string
}

func newRecords(region string) *records {
	r := &records{region: region, who: map[whoKey][]byte{}, numbers: map[string]string{}}
	var b [5]byte
	rand.Read(b[:])
	hex.Encode(r.random[:], b[:])
	return r
}

func (r *records) at(t time.Time) string {
	unix := t.Unix()
	if s := r.second.Load(); s != nil && s.unix == unix {
		return s.text
	}
	s := &stamp{unix, t.UTC().Format("2006-01-02T15:04:05Z")}
	r.second.Store(s)
	return s.text
}

// append appends the record of a call that is answered at the time now, and one for each of its Keys. It
// returns their number.
func (r *records) append(b []byte, c *s3api.Call, now time.Time) ([]byte, int) {
	b = r.one(b, c, now, -1)
	for i := range c.Keys {
		b = r.one(b, c, now, i)
	}
	return b, 1 + len(c.Keys)
}

// one appends the record of a call, or of its key i if i is not negative.
func (r *records) one(b []byte, c *s3api.Call, now time.Time, i int) []byte {
	operation, key, version, code, message, why := nameOf(c), c.Key, c.VersionID, c.ErrorCode, c.Message, c.Why
	if i >= 0 {
		d := &c.Keys[i]
		operation, key, version, code, message, why = "DeleteObject", d.Key, d.VersionID, d.ErrorCode, "", d.Why
		if d.Written {
			operation = "PutObject"
		}
	}
	b = append(b, `{"eventVersion":"1.11","userIdentity":`...)
	b = r.appendWho(b, c)
	b = append(append(b, `,"eventTime":"`...), r.at(now)...)
	b = append(append(b, `","eventSource":"`...), sourceOf(c.Service)...)
	b = text(b, `","eventName":`, operation)
	b = append(append(b, `,"awsRegion":"`...), r.region...)
	b = text(b, `","sourceIPAddress":`, c.SourceIP)
	b = text(b, `,"userAgent":`, c.UserAgent)
	if code != "" {
		b = text(b, `,"errorCode":`, code)
		if message != "" {
			b = text(b, `,"errorMessage":`, message)
		}
	}
	b = append(b, `,"requestParameters":`...)
	b = params(b, c, key, version, i < 0)
	b = append(b, `,"responseElements":`...)
	if i < 0 && !c.ReadOnly && version != "" && code == "" {
		b = append(text(b, `{"x-amz-version-id":`, version), '}')
	} else {
		b = append(b, "null"...)
	}
	b = append(b, `,"additionalEventData":{`...)
	if i < 0 {
		b = additional(b, c)
	} else {
		b = text(b, `"partOf":`, c.Operation)
	}
	if why != nil && code != "" {
		if reason := s3api.Reason(why); reason != "" && reason != message {
			b = text(b, `,"reason":`, reason)
		}
	}
	b = append(append(b, `},"requestID":"`...), c.ID...)
	b = append(b, `","eventID":"`...)
	b = r.eventID(b, c.ID, i+1)
	b = append(b, `","readOnly":`...)
	b = strconv.AppendBool(b, c.ReadOnly && i < 0)
	b = r.resources(b, c, key)
	b = append(b, `,"eventType":"AwsApiCall","managementEvent":`...)
	b = strconv.AppendBool(b, !c.Data)
	b = append(append(b, `,"recipientAccountId":"`...), r.number(recipient(c))...)
	if c.Data {
		b = append(b, `","eventCategory":"Data"`...)
	} else {
		b = append(b, `","eventCategory":"Management"`...)
	}
	if hasDetails(c.TLS) {
		b = append(append(b, `,"tlsDetails":{"tlsVersion":"`...), tlsVersion(c.TLS.Version)...)
		b = append(append(b, `","cipherSuite":"`...), tls.CipherSuiteName(c.TLS.CipherSuite)...)
		b = append(text(b, `","clientProvidedHostHeader":`, c.Host), '}')
	}
	return append(b, "}\n"...)
}

// nameOf returns the operation's name in CloudTrail, which uses one name for both versions of a listing.
func nameOf(c *s3api.Call) string {
	switch c.Operation {
	case "ListObjectsV2":
		return "ListObjects"
	case "WebsiteGet":
		return "GetObject"
	case "WebsiteHead":
		return "HeadObject"
	}
	return c.Operation
}

// sourceOf returns the eventSource of a service.
func sourceOf(service string) string {
	switch service {
	case "s3":
		return "s3.amazonaws.com"
	case "iam":
		return "iam.amazonaws.com"
	case "sts":
		return "sts.amazonaws.com"
	case "kms":
		return "kms.amazonaws.com"
	}
	return service + ".cairn"
}

// recipient returns the account that the record concerns: the caller's or, if there is none, the bucket owner's.
func recipient(c *s3api.Call) string {
	if c.Account.ID != "" {
		return c.Account.ID
	}
	return c.Owner
}

func params(b []byte, c *s3api.Call, key, version string, all bool) []byte {
	b = append(b, '{')
	n := len(b)
	if c.Bucket != "" {
		b = text(b, `"bucketName":`, c.Bucket)
		if key != "" {
			b = text(b, `,"key":`, key)
		}
		if version != "" && (c.ReadOnly || !all || strings.HasPrefix(c.Operation, "Delete")) {
			b = text(b, `,"versionId":`, version)
		}
	}
	if !all {
		return append(b, '}')
	}
	if c.CopySource != "" {
		b = text(comma(b, n), `"x-amz-copy-source":`, c.CopySource)
	}
	if c.Host != "" && c.Service == "s3" {
		b = text(comma(b, n), `"Host":`, c.Host)
	}
	if c.Params != nil {
		for i := 0; len(b)-n < paramsMax; i++ {
			name, value, ok := c.Params.ParamAt(i)
			if !ok {
				break
			}
			if name == "" || name == "x-id" || name == "versionId" && c.Bucket != "" {
				continue
			}
			if own(name) {
				name = "?" + name
			}
			b = quote(comma(b, n), name, textMax)
			b = quote(append(b, ':'), value, paramMax)
		}
	}
	return append(b, '}')
}

// own reports whether a parameter has a name that records use for other data. Readers would mistake the client's value
// for that data.
func own(name string) bool {
	for _, s := range [...]string{"bucketName", "key", "versionId", "Host", "x-amz-copy-source"} {
		if strings.EqualFold(name, s) {
			return true
		}
	}
	return false
}

// comma appends a comma unless nothing was written after n.
func comma(b []byte, n int) []byte {
	if len(b) == n {
		return b
	}
	return append(b, ',')
}

func additional(b []byte, c *s3api.Call) []byte {
	switch c.Auth {
	case s3api.Unsigned:
		b = append(b, `"AuthenticationMethod":"Anonymous"`...)
	case s3api.ByHeader:
		b = append(b, `"AuthenticationMethod":"AuthHeader"`...)
	case s3api.ByQuery:
		b = append(b, `"AuthenticationMethod":"QueryString"`...)
	case s3api.ByForm:
		b = append(b, `"AuthenticationMethod":"HtmlForm"`...)
	}
	b = append(b, `,"bytesTransferredIn":`...)
	b = strconv.AppendInt(b, c.BytesIn, 10)
	b = append(b, `,"bytesTransferredOut":`...)
	b = strconv.AppendInt(b, c.BytesOut, 10)
	b = append(b, `,"httpStatus":`...)
	b = strconv.AppendInt(b, int64(c.Status), 10)
	b = append(b, `,"milliseconds":`...)
	b = strconv.AppendInt(b, c.Took.Milliseconds(), 10)
	switch c.Encryption {
	case "":
	case "AES256":
		b = append(b, `,"SSEApplied":"SSE_S3"`...)
	case "SSE-C":
		b = append(b, `,"SSEApplied":"SSE_C"`...)
	default:
		b = append(b, `,"SSEApplied":"SSE_KMS"`...)
	}
	if c.Cut {
		b = append(b, `,"cutOff":true`...)
	}
	return text(b, `,"x-amz-id-2":`, c.HostID)
}

// eventID appends a UUID. It consists of the request's ID, 40 random bits of the process, and the number of the record
// within the request.
func (r *records) eventID(b []byte, id string, part int) []byte {
	var d [30]byte
	for i := range d {
		d[i] = '0'
	}
	for i := range min(len(id), 16) {
		c := id[i] | 0x20 // digits already have that bit
		if c < '0' || c > '9' && c < 'a' || c > 'f' {
			c = '0'
		}
		d[i] = c
	}
	copy(d[16:], r.random[:])
	const digits = "0123456789abcdef"
	for i := range 4 {
		d[29-i] = digits[part>>(4*i)&15]
	}
	b = append(append(b, d[:8]...), '-')
	b = append(append(b, d[8:12]...), "-4"...)
	b = append(append(b, d[12:15]...), "-8"...)
	b = append(append(b, d[15:18]...), '-')
	return append(b, d[18:]...)
}

func (r *records) resources(b []byte, c *s3api.Call, key string) []byte {
	if c.Bucket == "" {
		return b
	}
	b = append(b, `,"resources":[`...)
	if key != "" {
		b = append(b, `{"type":"AWS::S3::Object","ARN":"arn:aws:s3:::`...)
		b = escape(b, c.Bucket, textMax)
		b = append(b, '/')
		b = escape(b, key, textMax)
		b = append(b, `"},`...)
	}
	b = append(b, `{"type":"AWS::S3::Bucket","ARN":"arn:aws:s3:::`...)
	b = escape(b, c.Bucket, textMax)
	if c.Owner != "" {
		b = append(append(b, `","accountId":"`...), r.number(c.Owner)...)
	}
	return append(b, `"}]`...)
}

func tlsVersion(v uint16) string {
	switch v {
	case tls.VersionTLS13:
		return "TLSv1.3"
	case tls.VersionTLS12:
		return "TLSv1.2"
	}
	return tls.VersionName(v)
}

// text appends before and then s as a JSON string.
func text(b []byte, before, s string) []byte { return quote(append(b, before...), s, textMax) }

func quote(b []byte, s string, max int) []byte { return append(escape(append(b, '"'), s, max), '"') }

// hasDetails reports whether the version and the cipher of a connection are known. They are not if a proxy handled TLS.
func hasDetails(state *tls.ConnectionState) bool { return state != nil && state.Version != 0 }
