package sigv4

import (
	"crypto/hmac"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"strconv"
	"strings"
)

// Policy contains the claims in the fields of an HTML form (POST Object) about the policy document in the same form:
// the access key and the signature. Both signature versions sign the base64 text of the policy, which in turn specifies
// the allowed fields of the form.
type Policy struct {
	AccessKey string

	text      string // base64, as signed
	v4        *Auth  // nil for version 2
	signature []byte // for version 2: 20 bytes
}

// missingField returns the S3 error for a form without a required field.
func missingField(name string) *Error {
	return &Error{Code: "InvalidArgument", Message: "Bucket POST must contain a field named '" + name + "'.  If it is specified, please check the order of the fields.",
		Fields: []Field{{"ArgumentName", name}, {"ArgumentValue", ""}}}
}

func badField(name, value, message string) *Error {
	return &Error{Code: "InvalidArgument", Message: message, Fields: []Field{{"ArgumentName", name}, {"ArgumentValue", clip(value)}}}
}

// ParsePolicy parses the claims of a form. field returns a field by its lower-case name, or "" if there is none. ok is
// false for an anonymous form, which has neither a policy nor a signature. ParsePolicy checks only the format; see
// CheckPolicy.
func ParsePolicy(field func(name string) string) (p Policy, ok bool, err *Error) {
	p.text = field("policy")
	algorithm, credential, signature := field("x-amz-algorithm"), field("x-amz-credential"), field("x-amz-signature")
	if algorithm != "" || credential != "" || signature != "" {
		return p, true, p.parseV4(field)
	}
	p.AccessKey, signature = field("awsaccesskeyid"), field("signature")
	switch {
	case p.text == "" && p.AccessKey == "" && signature == "":
		return p, false, nil
	case p.text == "":
		return p, true, missingField("policy")
	case p.AccessKey == "":
		return p, true, missingField("AWSAccessKeyId")
	case signature == "":
		return p, true, missingField("signature")
	case len(p.AccessKey) > accessKeyMax:
		return p, true, badField("AWSAccessKeyId", p.AccessKey, "The access key is too long: the limit is "+strconv.Itoa(accessKeyMax)+" bytes")
	}
	var derr error
	p.signature, derr = base64.StdEncoding.DecodeString(signature)
	if derr != nil || len(p.signature) != sha1.Size {
		return p, true, &Error{Code: "SignatureDoesNotMatch"}
	}
	return p, true, nil
}

func (p *Policy) parseV4(field func(name string) string) *Error {
	for _, name := range [...]string{"policy", "x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"} {
		if field(name) == "" {
			return missingField(name)
		}
	}
	switch v := field("x-amz-algorithm"); v {
	case Algorithm:
	case "AWS4-ECDSA-P256-SHA256":
		return &Error{Code: "NotImplemented", Message: "Signature Version 4A (AWS4-ECDSA-P256-SHA256) is not implemented. Please use AWS4-HMAC-SHA256."}
	default:
		return badField("x-amz-algorithm", v, "x-amz-algorithm only supports \"AWS4-HMAC-SHA256\"")
	}
	a := &Auth{Signature: field("x-amz-signature"), Timestamp: field("x-amz-date")}
	credential := strings.TrimSuffix(field("x-amz-credential"), "/") // forms of the .NET SDK 4 have this slash
	if problem := a.credential(credential); problem != "" {
		return badField("x-amz-credential", field("x-amz-credential"), "Error parsing the x-amz-credential field; "+problem)
	}
	var ok bool
	if a.Time, ok = parseTime(a.Timestamp); !ok {
		return badField("x-amz-date", a.Timestamp, "x-amz-date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\"")
	}
	if a.Date != a.Timestamp[:8] {
		return badField("x-amz-credential", a.Date, "Invalid credential date. This date is not the same as x-amz-date.")
	}
	p.AccessKey, p.v4 = a.AccessKey, a
	return nil
}

// Timestamp returns when the policy claims to be signed, in the format of X-Amz-Date; "" for version 2.
func (p *Policy) Timestamp() string {
	if p.v4 == nil {
		return ""
	}
	return p.v4.Timestamp
}

// Region returns the region for which the policy claims to be signed; "" for version 2.
func (p *Policy) Region() string {
	if p.v4 == nil {
		return ""
	}
	return p.v4.Region
}

// CheckScope returns an error if the signature is for another region or service. Version 2 signatures contain neither.
func (p *Policy) CheckScope(region string) *Error {
	if p.v4 == nil {
		return nil
	}
	if err := p.v4.CheckScope(region, "s3"); err != nil {
		return badField("x-amz-credential", p.v4.Scope, "Error parsing the x-amz-credential field; the scope must be of the region '"+region+"' and the service 's3'")
	}
	return nil
}

// CheckPolicy returns an error if the policy was not signed with the secret. The policy itself contains its expiration.
func (v *Verifier) CheckPolicy(p *Policy, secret string) *Error {
	provided := ""
	if p.v4 == nil {
		provided = base64.StdEncoding.EncodeToString(p.signature)
		mac := hmac.New(sha1.New, []byte(secret))
		mac.Write([]byte(p.text))
		if hmac.Equal(mac.Sum(nil), p.signature) {
			return nil
		}
	} else if provided = p.v4.Signature; subtle.ConstantTimeCompare(v.signingKey(secret, p.v4).appendSignature(nil, []byte(p.text)), []byte(provided)) == 1 {
		return nil
	}
	return mismatch(p.AccessKey, p.text, provided)
}
