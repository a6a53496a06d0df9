package sigv4

import (
	"crypto/sha1"
	"encoding/base64"
	"net/url"
	"strings"
	"time"
)

// HeaderV2 is an Authorization header of Signature Version 2, "AWS KEY:SIGNATURE". Some older clients and appliances
// support nothing else. It signs the same parts as PresignedV2, with the date instead of the expiry. So the body is not
// signed, except by Content-MD5 if that is sent.
type HeaderV2 struct {
	AccessKey string
	Time      time.Time

	date      string // as signed: "" if the date is in x-amz-date, which is signed with the other headers
	signature []byte
}

// ParseHeaderV2 parses the claims of a request. ok is false if the header has another form; then use Parse.
func ParseHeaderV2(r *Request) (h HeaderV2, ok bool, err *Error) {
	header := r.Header["Authorization"]
	if len(header) != 1 || !strings.HasPrefix(header[0], "AWS ") {
		return h, false, nil
	}
	key, signature, cut := strings.Cut(strings.TrimPrefix(header[0], "AWS "), ":")
	if !cut || key == "" || len(key) > accessKeyMax {
		return h, true, &Error{Code: "InvalidArgument", Message: "AWS authorization header is invalid. Expected AwsAccessKeyId:signature",
			Fields: []Field{{"ArgumentName", "Authorization"}, {"ArgumentValue", clip(header[0])}}}
	}
	if err := unambiguousV2(r.Query); err != nil {
		return h, true, err
	}
	date, there := first(r.Header, "X-Amz-Date")
	if !there {
		date, _ = first(r.Header, "Date")
		h.date = date
	}
	t, perr := ParseDate(date)
	if perr != nil || t.Unix() < 0 {
		return h, true, &Error{Code: "AccessDenied", Message: "AWS authentication requires a valid Date or x-amz-date header"}
	}
	h.AccessKey, h.Time = key, t
	if h.signature, perr = base64.StdEncoding.DecodeString(signature); perr != nil || len(h.signature) != sha1.Size {
		return h, true, &Error{Code: "SignatureDoesNotMatch"}
	}
	return h, true, nil
}

// unambiguousV2 returns an error if the signature of a query would also be valid for another request, because the
// signed text is not escaped. It also rejects query parameters that replace headers: these have no effect if headers
// are signed.
func unambiguousV2(query string) *Error {
	params, err := url.ParseQuery(query)
	if err != nil {
		return &Error{Code: "InvalidURI"}
	}
	for name := range params {
		if strings.HasPrefix(strings.ToLower(name), "x-amz-") || name == "AWSAccessKeyId" {
			return &Error{Code: "InvalidArgument", Message: "Only one auth mechanism allowed, and a request with an Authorization header must not send headers in the query",
				Fields: []Field{{"ArgumentName", clip(name)}}}
		}
	}
	for _, pair := range subResources(query) {
		if name, value, _ := strings.Cut(pair, "="); hidesSubResource(value) {
			return &Error{Code: "InvalidRequest", Message: "The value of " + name + " cannot be distinguished from another parameter in the string that Signature Version 2 signs. Please use AWS4-HMAC-SHA256."}
		}
	}
	return nil
}

// SignedByV2 reports whether version 2 signs the parameter that selects an operation; "": no parameter does.
func SignedByV2(name string) bool { return name == "" || signedByV2(name) }

// Check returns an error if the request was signed at another time, or not with this secret. bucket is the one in the
// host name, or "".
func (h *HeaderV2) Check(r *Request, bucket, secret string, now time.Time) *Error {
	at := Auth{Time: h.Time, Timestamp: h.Time.Format(time.RFC3339)}
	if err := at.CheckTime(now); err != nil {
		return err
	}
	text := (&PresignedV2{expires: h.date}).stringToSign(r, bucket)
	if signsV2(h.signature, text, secret) || signsV2(h.signature, (&PresignedV2{expires: h.date}).stringToSign(bare(r), bucket), secret) {
		return nil
	}
	// Some clients, including botocore, sign /bucket/ but request /bucket.
	if bucket == "" && strings.Count(r.Path, "/") == 1 {
		whole := *r
		whole.Path += "/"
		if signsV2(h.signature, (&PresignedV2{expires: h.date}).stringToSign(&whole, bucket), secret) {
			return nil
		}
	}
	return mismatch(h.AccessKey, text, base64.StdEncoding.EncodeToString(h.signature))
}
