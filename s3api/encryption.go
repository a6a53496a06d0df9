package s3api

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Headers for server-side encryption.
const (
	encryptionHeader        = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader            = encryptionHeader + "-Aws-Kms-Key-Id"
	kmsContextHeader        = encryptionHeader + "-Context"
	bucketKeyHeader         = encryptionHeader + "-Bucket-Key-Enabled"
	customerKeyPrefix       = encryptionHeader + "-Customer-"
	sourceCustomerKeyPrefix = "X-Amz-Copy-Source-Server-Side-Encryption-Customer-"

	kmsContextMax = 8 << 10 // bytes of an encryption context, as at KMS
)

// unlessDenied returns refusal, or AccessDenied if the caller is not allowed to make the request at all. A policy may
// require encryption, and its denial takes precedence.
func (q *request) unlessDenied(refusal error) error {
	if refusal != nil && q.key != "" {
		if err := q.h.backend.Authorize(q.r.Context(), q.acct, q.bucket, q.key); errs.Is(err, errs.AccessDenied) {
			return err
		}
	}
	return refusal
}

// badEncryption rejects the value of an encryption header. The error does not repeat keys to the client.
func (q *request) badEncryption(name, message string) error {
	value := errs.Clip(q.hdr(name))
	if strings.HasSuffix(name, "-Key") {
		value = "" // a secret
	}
	return s3err.New(s3err.InvalidArgument, message, s3err.Field{Name: "ArgumentName", Value: strings.ToLower(name)}, s3err.Field{Name: "ArgumentValue", Value: value})
}

// encryption checks a header about server-side encryption, alone and together with the others. encryptionAsked and
// customerKey read the headers that pass.
func (q *request) encryption(name string) error {
	known, applies := q.actsOn(name)
	if !known {
		return notImplementedHeader(name)
	}
	if !applies && q.mayIgnoreEncryption(name) {
		q.dropHeader(name)
		return nil
	}
	var err error
	if strings.HasPrefix(name, customerKeyPrefix) || strings.HasPrefix(name, sourceCustomerKeyPrefix) {
		err = q.checkCustomerKey(name[:strings.LastIndex(name, "-Customer-")+len("-Customer-")])
	}
	if _, hasMethod := q.actsOn(encryptionHeader); err == nil && (hasMethod || name == encryptionHeader) {
		err = q.checkMethod()
	}
	if err != nil {
		return err
	}
	if !applies {
		return notImplementedHeader(name)
	}
	return nil
}

// mayIgnoreEncryption reports whether an encryption header means nothing in an operation that does not support it.
func (q *request) mayIgnoreEncryption(name string) bool {
	switch q.op.name {
	case "GetObject", "HeadObject":
		return name != encryptionHeader // which AWS rejects
	case "CreateBucket", "PutBucketEncryption": // the client would expect a default for the bucket's objects
		return false
	}
	return !q.op.takesAttributes() && q.op.name != "UploadPart" // there, the key of a source shows that a copy was meant
}

// actsOn reports whether cairn knows an encryption header, and whether the operation supports it. The requests
// after a CreateMultipartUpload can repeat the encryption of the upload: see objects.RepeatedSettings.
func (q *request) actsOn(name string) (known, applies bool) {
	makes, part, reads := false, false, false
	switch q.op.name {
	case "PutObject", "CopyObject", "CreateMultipartUpload", opPostObject:
		makes = true
	case "UploadPart", "UploadPartCopy", "CompleteMultipartUpload":
		part = true
	case "GetObject", "HeadObject", "GetObjectAttributes", "GetPart", "ListParts":
		reads = true
	}
	switch name {
	case encryptionHeader, kmsKeyHeader, kmsContextHeader, bucketKeyHeader:
		return true, makes || part
	case customerKeyPrefix + "Algorithm", customerKeyPrefix + "Key", customerKeyPrefix + "Key-Md5":
		return true, makes || part || reads
	case sourceCustomerKeyPrefix + "Algorithm", sourceCustomerKeyPrefix + "Key", sourceCustomerKeyPrefix + "Key-Md5":
		return true, q.op.variant == "copy"
	}
	return false, false
}

// checkMethod checks x-amz-server-side-encryption and the headers that belong to it.
func (q *request) checkMethod() error {
	has := func(name string) bool { _, ok := q.r.Header[name]; return ok }
	method := q.hdr(encryptionHeader)
	if has(encryptionHeader) {
		switch {
		case q.op.name == "GetObject" || q.op.name == "HeadObject":
			return q.badEncryption(encryptionHeader, "x-amz-server-side-encryption header is not supported for this operation.")
		case method != "AES256" && method != "aws:kms" && method != "aws:kms:dsse":
			return q.badEncryption(encryptionHeader, "The encryption method specified is not supported")
		case has(customerKeyPrefix+"Algorithm") || has(customerKeyPrefix+"Key") || has(customerKeyPrefix+"Key-Md5"):
			return q.badEncryption(encryptionHeader, "Server Side Encryption with Customer provided key is incompatible with the encryption method specified")
		}
	}
	for _, kms := range [...]string{kmsKeyHeader, kmsContextHeader} {
		if has(kms) && !strings.HasPrefix(method, "aws:kms") {
			return q.badEncryption(kms, "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms")
		}
	}
	if _, err := kmsContext(q.hdr(kmsContextHeader)); err != nil {
		return q.badEncryption(kmsContextHeader, "The encryption context is not the base64 of a JSON object whose values are strings, of at most 8192 bytes.")
	}
	if v := q.hdr(bucketKeyHeader); v != "" && !strings.EqualFold(v, "true") && !strings.EqualFold(v, "false") {
		return q.badEncryption(bucketKeyHeader, "x-amz-server-side-encryption-bucket-key-enabled is true or false.")
	}
	if method == "aws:kms:dsse" {
		return s3err.New(s3err.NotImplemented, "Dual-layer encryption (x-amz-server-side-encryption: aws:kms:dsse) is not implemented: aws:kms encrypts with the same keys, once.", s3err.Field{Name: "Header", Value: strings.ToLower(encryptionHeader)})
	}
	return nil
}

// checkCustomerKey checks the three headers of a customer's key.
func (q *request) checkCustomerKey(prefix string) error {
	has := func(name string) bool { _, ok := q.r.Header[prefix+name]; return ok }
	if !has("Algorithm") {
		return q.badEncryption(prefix+"Algorithm", "Requests specifying Server Side Encryption with Customer provided keys must provide a valid encryption algorithm.")
	}
	if q.hdr(prefix+"Algorithm") != "AES256" {
		return s3err.New(s3err.InvalidEncryptionAlgorithmError, "", s3err.Field{Name: "ArgumentName", Value: strings.ToLower(prefix + "Algorithm")},
			s3err.Field{Name: "ArgumentValue", Value: errs.Clip(q.hdr(prefix + "Algorithm"))})
	}
	if !has("Key") {
		return q.badEncryption(prefix+"Key", "Requests specifying Server Side Encryption with Customer provided keys must provide an appropriate secret key.")
	}
	key, err := base64.StdEncoding.DecodeString(q.hdr(prefix + "Key"))
	if err != nil || len(key) != 32 {
		return q.badEncryption(prefix+"Key", "The secret key was invalid for the specified algorithm.")
	}
	if !has("Key-Md5") {
		return q.badEncryption(prefix+"Key-Md5", "Requests specifying Server Side Encryption with Customer provided keys must provide the client calculated MD5 of the secret key.")
	}
	if sum := md5.Sum(key); q.hdr(prefix+"Key-Md5") != base64.StdEncoding.EncodeToString(sum[:]) {
		return q.badEncryption(prefix+"Key-Md5", "The calculated MD5 hash of the key did not match the hash that was provided.")
	}
	if !q.private() {
		return s3err.New(s3err.InvalidRequest, "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection: "+
			"without TLS, an attacker on the network can read the key. 'cairn server --sse-c-over-http' allows it.")
	}
	return nil
}

// private reports whether the request can contain a secret: others cannot read the connection, or the operator has
// decided that this does not matter.
func (q *request) private() bool {
	if q.h.cfg.CustomerKeysOverHTTP {
		return true
	}
	return (q.r.TLS != nil || q.fromLoopback()) && !slices.Contains(policy.Claims(q.r.Context()), policy.ClaimPlainHTTP)
}

// fromLoopback reports whether the request comes from a client or a proxy on this machine.
func (q *request) fromLoopback() bool {
	from, err := netip.ParseAddrPort(q.r.RemoteAddr)
	return err == nil && from.Addr().Unmap().IsLoopback()
}

// kmsContext reads an encryption context, sorted by name.
func kmsContext(header string) ([]*metapb.KV, error) {
	if header == "" {
		return nil, nil
	}
	doc, err := base64.StdEncoding.DecodeString(header)
	if err != nil {
		return nil, err
	}
	var pairs map[string]string
	if err := json.Unmarshal(doc, &pairs); err != nil {
		return nil, err
	}
	if len(doc) > kmsContextMax {
		return nil, errs.Newf(errs.InvalidArgument, "encryption context", "", "longer than %d bytes", kmsContextMax)
	}
	var out []*metapb.KV
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		out = append(out, &metapb.KV{Name: name, Value: pairs[name]})
	}
	return out, nil
}

// customerKey returns the key that the client sent, which encryption has checked; nil: none.
func (q *request) customerKey(prefix string) *objects.CustomerKey {
	v := q.hdr(prefix + "Key")
	if v == "" {
		return nil
	}
	raw, err := base64.StdEncoding.DecodeString(v)
	if err != nil || len(raw) != len(objects.CustomerKey{}) {
		return nil // rejected before
	}
	return (*objects.CustomerKey)(raw)
}

// encryptionAsked returns the encryption that the client specifies for a new object; nil: the bucket's default.
func (q *request) encryptionAsked() *objects.EncryptionInput {
	if key := q.customerKey(customerKeyPrefix); key != nil {
		return &objects.EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: key}
	}
	in := &objects.EncryptionInput{}
	if v := q.hdr(bucketKeyHeader); v != "" {
		on := strings.EqualFold(v, "true")
		in.BucketKey = &on
	}
	switch q.hdr(encryptionHeader) {
	case "AES256":
		in.Mode = metapb.Encryption_SSE_S3
	case "aws:kms":
		in.Mode, in.Master = metapb.Encryption_SSE_KMS, strings.Clone(q.hdr(kmsKeyHeader))
		in.Context, _ = kmsContext(q.hdr(kmsContextHeader)) // checked before
	default:
		if in.BucketKey == nil {
			return nil
		}
	}
	return in
}

// setEncryption sets the headers that describe an object's encryption.
func (q *request) setEncryption(e *metapb.Encryption) {
	switch e.GetMode() {
	case metapb.Encryption_SSE_S3:
		q.set("x-amz-server-side-encryption", "AES256")
	case metapb.Encryption_SSE_KMS:
		q.set("x-amz-server-side-encryption", "aws:kms")
		q.set("x-amz-server-side-encryption-aws-kms-key-id", e.Master)
		if e.BucketKey {
			q.set("x-amz-server-side-encryption-bucket-key-enabled", "true")
		}
	case metapb.Encryption_SSE_C:
		if sum := q.hdr(customerKeyPrefix + "Key-Md5"); sum != "" {
			q.set("x-amz-server-side-encryption-customer-algorithm", "AES256")
			q.set("x-amz-server-side-encryption-customer-key-MD5", sum)
		}
	}
}

// setMade is like setEncryption, but for what the request has created: S3 repeats the context, too.
func (q *request) setMade(e *metapb.Encryption) {
	q.setEncryption(e)
	if v := q.hdr(kmsContextHeader); v != "" && e.GetMode() == metapb.Encryption_SSE_KMS {
		q.set("x-amz-server-side-encryption-context", v)
	}
}
