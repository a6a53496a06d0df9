// Package s3err contains S3's error responses, with code, HTTP status and message, and the conversion from the kinds of
// package errs.
package s3err

import (
	"context"
	"errors"
	"strings"

	"cairn/storage/base/errs"
)

// Code identifies an S3 error response.
type Code uint16

// The codes that cairn returns. The names are those of S3.
const (
	InternalError Code = iota
	AccessControlListNotSupported
	AccessDenied
	AccessForbidden
	AuthorizationHeaderMalformed
	AuthorizationQueryParametersError
	BadDigest
	BadRequest
	BucketAlreadyExists
	BucketAlreadyOwnedByYou
	BucketNotEmpty
	ConditionalRequestConflict
	EntityTooLarge
	EntityTooSmall
	ExpiredToken
	IllegalLocationConstraintException
	IllegalVersioningConfigurationException
	IncompleteBody
	IncorrectNumberOfFilesInPostRequest
	InsufficientStorage // does not exist in S3, which is never full
	InvalidAccessKeyId
	InvalidArgument
	InvalidBucketAclWithObjectOwnership
	InvalidBucketName
	InvalidBucketOwnerAWSAccountID
	InvalidBucketState
	InvalidDigest
	InvalidEncryptionAlgorithmError
	InvalidLocationConstraint
	InvalidObjectState
	InvalidPart
	InvalidPartNumber
	InvalidPartOrder
	InvalidPolicyDocument
	InvalidRange
	InvalidRedirectLocation
	InvalidRequest
	InvalidStorageClass
	InvalidTag
	InvalidTargetBucketForLogging
	InvalidToken
	InvalidURI
	KMSDependencyTimeout
	KMSDisabled
	KMSInvalidCiphertext
	KMSInvalidState
	KMSKeyUnavailable
	KMSNotFound
	KeyTooLongError
	MalformedACLError
	MalformedPOSTRequest
	MalformedTrailerError
	MalformedPolicy
	MalformedXML
	MaxMessageLengthExceeded
	MaxPostPreDataLengthExceededError
	MetadataTooLarge
	MethodNotAllowed
	MissingContentLength
	MissingRequestBodyError
	MissingSecurityHeader
	NoSuchAnnotation
	NoSuchBucket
	NoSuchBucketPolicy
	NoSuchCORSConfiguration
	NoSuchKey
	NoSuchConfiguration
	NoSuchLifecycleConfiguration
	NoSuchObjectLockConfiguration
	NoSuchPart
	NoSuchPublicAccessBlockConfiguration
	NoSuchTagSet
	NoSuchUpload
	NoSuchVersion
	NoSuchWebsiteConfiguration
	NotImplemented
	ObjectLockConfigurationNotFoundError
	OperationAborted
	OwnershipControlsNotFoundError
	PreconditionFailed
	QuotaExceeded // as in Ceph
	ReplicationConfigurationNotFoundError
	RequestTimeTooSkewed
	RequestTimeout
	RestoreAlreadyInProgress
	ServerSideEncryptionConfigurationNotFoundError
	ServiceUnavailable
	SignatureDoesNotMatch
	SlowDown
	TooManyBuckets
	TooManyConfigurations
	UnexpectedContent
	UnresolvableGrantByEmailAddress
	UserKeyMustBeSpecified
	XAmzContentSHA256Mismatch
	// Only MinIO has these.
	AllAccessDisabled
	InvalidTokenId
	XAmzContentChecksumMismatch
	XMinioAdminBucketQuotaExceeded
	codes // the number of codes
)

type info struct {
	name    string
	status  int
	message string
}

// table is indexed by Code. It must not be changed.
var table = [codes]info{
	InternalError:                           {"InternalError", 500, "We encountered an internal error. Please try again."},
	AccessControlListNotSupported:           {"AccessControlListNotSupported", 400, "The bucket does not allow ACLs"},
	AccessDenied:                            {"AccessDenied", 403, "Access Denied"},
	AccessForbidden:                         {"AccessForbidden", 403, "CORSResponse: CORS is not enabled for this bucket."},
	AuthorizationHeaderMalformed:            {"AuthorizationHeaderMalformed", 400, "The authorization header that you provided is not valid."},
	AuthorizationQueryParametersError:       {"AuthorizationQueryParametersError", 400, "The authorization query parameters that you provided are not valid."},
	BadDigest:                               {"BadDigest", 400, "The Content-MD5 or checksum value that you specified did not match what the server received."},
	BadRequest:                              {"BadRequest", 400, "Bad Request"},
	BucketAlreadyExists:                     {"BucketAlreadyExists", 409, "The requested bucket name is not available. The bucket namespace is shared by all users of the system. Please select a different name and try again."},
	BucketAlreadyOwnedByYou:                 {"BucketAlreadyOwnedByYou", 409, "Your previous request to create the named bucket succeeded and you already own it."},
	BucketNotEmpty:                          {"BucketNotEmpty", 409, "The bucket you tried to delete is not empty"},
	ConditionalRequestConflict:              {"ConditionalRequestConflict", 409, "The conditional request cannot succeed due to a conflicting operation against this resource."},
	EntityTooLarge:                          {"EntityTooLarge", 400, "Your proposed upload exceeds the maximum allowed size"},
	EntityTooSmall:                          {"EntityTooSmall", 400, "Your proposed upload is smaller than the minimum allowed size"},
	ExpiredToken:                            {"ExpiredToken", 400, "The provided token has expired."},
	IllegalLocationConstraintException:      {"IllegalLocationConstraintException", 400, "The location constraint is incompatible for the region specific endpoint this request was sent to."},
	IllegalVersioningConfigurationException: {"IllegalVersioningConfigurationException", 400, "The Versioning element must be specified"},
	IncompleteBody:                          {"IncompleteBody", 400, "You did not provide the number of bytes specified by the Content-Length HTTP header"},
	IncorrectNumberOfFilesInPostRequest:     {"IncorrectNumberOfFilesInPostRequest", 400, "POST requires exactly one file upload per request."},
	InvalidAccessKeyId:                      {"InvalidAccessKeyId", 403, "The AWS Access Key Id you provided does not exist in our records."},
	InsufficientStorage:                     {"InsufficientStorage", 507, "The store is full. Delete objects or add drives."},
	InvalidArgument:                         {"InvalidArgument", 400, "Invalid Argument"},
	InvalidBucketAclWithObjectOwnership:     {"InvalidBucketAclWithObjectOwnership", 400, "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting"},
	InvalidBucketName:                       {"InvalidBucketName", 400, "The specified bucket is not valid."},
	InvalidBucketOwnerAWSAccountID:          {"InvalidBucketOwnerAWSAccountID", 400, "The value of the expected bucket owner parameter must be an AWS Account ID..."},
	InvalidBucketState:                      {"InvalidBucketState", 409, "The request is not valid with the current state of the bucket."},
	InvalidDigest:                           {"InvalidDigest", 400, "The Content-MD5 you specified was invalid."},
	InvalidEncryptionAlgorithmError:         {"InvalidEncryptionAlgorithmError", 400, "The Encryption request you specified is not valid. Supported value: AES256."},
	InvalidLocationConstraint:               {"InvalidLocationConstraint", 400, "The specified location-constraint is not valid"},
	InvalidObjectState:                      {"InvalidObjectState", 403, "The operation is not valid for the object's storage class"},
	InvalidPart:                             {"InvalidPart", 400, "One or more of the specified parts could not be found.  The part may not have been uploaded, or the specified entity tag may not match the part's entity tag."},
	InvalidPartNumber:                       {"InvalidPartNumber", 416, "The requested partnumber is not satisfiable"},
	InvalidPartOrder:                        {"InvalidPartOrder", 400, "The list of parts was not in ascending order. Parts must be ordered by part number."},
	InvalidPolicyDocument:                   {"InvalidPolicyDocument", 400, "The content of the form does not meet the conditions specified in the policy document."},
	InvalidRange:                            {"InvalidRange", 416, "The requested range is not satisfiable"},
	InvalidRedirectLocation:                 {"InvalidRedirectLocation", 400, "The website redirect location must have a prefix of 'http://' or 'https://' or '/' and at most 2 KB."},
	InvalidRequest:                          {"InvalidRequest", 400, "Invalid Request"},
	InvalidStorageClass:                     {"InvalidStorageClass", 400, "The storage class you specified is not valid"},
	InvalidTag:                              {"InvalidTag", 400, "The tag provided was not a valid tag."},
	InvalidTargetBucketForLogging:           {"InvalidTargetBucketForLogging", 400, "The target bucket for logging does not exist, is not owned by you, or does not have the appropriate grants for the log-delivery group."},
	InvalidToken:                            {"InvalidToken", 400, "The provided token is malformed or otherwise invalid."},
	InvalidURI:                              {"InvalidURI", 400, "Couldn't parse the specified URI."},
	KMSDependencyTimeout:                    {"KMS.DependencyTimeoutException", 503, "The key service does not respond. Try again."},
	KMSDisabled:                             {"KMS.DisabledException", 400, "The key is disabled."},
	KMSInvalidCiphertext:                    {"KMS.InvalidCiphertextException", 400, "The key of the object can't be opened."},
	KMSInvalidState:                         {"KMS.KMSInvalidStateException", 400, "The state of the key does not allow this."},
	KMSKeyUnavailable:                       {"KMS.KeyUnavailableException", 503, "The store cannot open its encryption keys."},
	KMSNotFound:                             {"KMS.NotFoundException", 400, "The key does not exist."},
	KeyTooLongError:                         {"KeyTooLongError", 400, "Your key is too long"},
	MalformedACLError:                       {"MalformedACLError", 400, "The XML you provided was not well-formed or did not validate against our published schema"},
	MalformedPOSTRequest:                    {"MalformedPOSTRequest", 400, "The body of your POST request is not well-formed multipart/form-data."},
	MalformedTrailerError:                   {"MalformedTrailerError", 400, "The request contained trailing data that was not well-formed or did not conform to our published schema."},
	MalformedPolicy:                         {"MalformedPolicy", 400, "Policies must be valid JSON and the first byte must be '{'"},
	MalformedXML:                            {"MalformedXML", 400, "The XML you provided was not well-formed or did not validate against our published schema"},
	MaxMessageLengthExceeded:                {"MaxMessageLengthExceeded", 400, "Your request was too big."},
	MaxPostPreDataLengthExceededError:       {"MaxPostPreDataLengthExceededError", 400, "Your POST request fields preceding the upload file were too large."},
	MetadataTooLarge:                        {"MetadataTooLarge", 400, "Your metadata headers exceed the maximum allowed metadata size"},
	MethodNotAllowed:                        {"MethodNotAllowed", 405, "The specified method is not allowed against this resource."},
	MissingContentLength:                    {"MissingContentLength", 411, "You must provide the Content-Length HTTP header."},
	MissingRequestBodyError:                 {"MissingRequestBodyError", 400, "Request Body is empty"},
	MissingSecurityHeader:                   {"MissingSecurityHeader", 400, "Your request was missing a required header"},
	NoSuchAnnotation:                        {"NoSuchAnnotation", 404, "The specified annotation does not exist."},
	NoSuchBucket:                            {"NoSuchBucket", 404, "The specified bucket does not exist"},
	NoSuchBucketPolicy:                      {"NoSuchBucketPolicy", 404, "The bucket policy does not exist"},
	NoSuchCORSConfiguration:                 {"NoSuchCORSConfiguration", 404, "The CORS configuration does not exist"},
	NoSuchKey:                               {"NoSuchKey", 404, "The specified key does not exist."},
	NoSuchConfiguration:                     {"NoSuchConfiguration", 404, "The specified configuration does not exist."},
	NoSuchLifecycleConfiguration:            {"NoSuchLifecycleConfiguration", 404, "The lifecycle configuration does not exist"},
	NoSuchObjectLockConfiguration:           {"NoSuchObjectLockConfiguration", 404, "The specified object does not have a ObjectLock configuration"},
	NoSuchPart:                              {"NoSuchPart", 404, "The specified multipart upload part does not exist."},
	NoSuchPublicAccessBlockConfiguration:    {"NoSuchPublicAccessBlockConfiguration", 404, "The public access block configuration was not found"},
	NoSuchTagSet:                            {"NoSuchTagSet", 404, "The TagSet does not exist"},
	NoSuchUpload:                            {"NoSuchUpload", 404, "The specified upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed."},
	NoSuchVersion:                           {"NoSuchVersion", 404, "The specified version does not exist."},
	NoSuchWebsiteConfiguration:              {"NoSuchWebsiteConfiguration", 404, "The specified bucket does not have a website configuration"},
	NotImplemented:                          {"NotImplemented", 501, "A header you provided implies functionality that is not implemented"},
	ObjectLockConfigurationNotFoundError:    {"ObjectLockConfigurationNotFoundError", 404, "Object Lock configuration does not exist for this bucket"},
	OperationAborted:                        {"OperationAborted", 409, "A conflicting conditional operation is currently in progress against this resource. Please try again."},
	OwnershipControlsNotFoundError:          {"OwnershipControlsNotFoundError", 404, "The bucket ownership controls were not found"},
	PreconditionFailed:                      {"PreconditionFailed", 412, "At least one of the pre-conditions you specified did not hold"},
	QuotaExceeded:                           {"QuotaExceeded", 403, "The request would exceed a quota."},
	ReplicationConfigurationNotFoundError:   {"ReplicationConfigurationNotFoundError", 404, "The replication configuration was not found"},
	RequestTimeTooSkewed:                    {"RequestTimeTooSkewed", 403, "The difference between the request time and the current time is too large."},
	RequestTimeout:                          {"RequestTimeout", 400, "Your socket connection to the server was not read from or written to within the timeout period. Idle connections will be closed."},
	RestoreAlreadyInProgress:                {"RestoreAlreadyInProgress", 409, "Object restore is already in progress"},
	ServerSideEncryptionConfigurationNotFoundError: {"ServerSideEncryptionConfigurationNotFoundError", 404, "The server side encryption configuration was not found"},
	ServiceUnavailable:              {"ServiceUnavailable", 503, "The service is unable to handle the request at the moment. Please retry."},
	SignatureDoesNotMatch:           {"SignatureDoesNotMatch", 403, "The request signature we calculated does not match the signature you provided. Check your key and signing method."},
	SlowDown:                        {"SlowDown", 503, "Please reduce your request rate."},
	TooManyConfigurations:           {"TooManyConfigurations", 400, "You are attempting to create a new configuration but have already reached the 1,000-configuration limit."},
	TooManyBuckets:                  {"TooManyBuckets", 400, "You have attempted to create more buckets than allowed"},
	UnexpectedContent:               {"UnexpectedContent", 400, "This request does not support content"},
	UnresolvableGrantByEmailAddress: {"UnresolvableGrantByEmailAddress", 400, "The email address you provided does not match any account on record."},
	UserKeyMustBeSpecified:          {"UserKeyMustBeSpecified", 400, "The bucket POST must contain the specified field name. If it is specified, check the order of the fields."},
	XAmzContentSHA256Mismatch:       {"XAmzContentSHA256Mismatch", 400, "The provided 'x-amz-content-sha256' header does not match what was computed."},
	XMinioAdminBucketQuotaExceeded:  {"XMinioAdminBucketQuotaExceeded", 400, "Bucket quota exceeded"},

	AllAccessDisabled:           {"AllAccessDisabled", 403, "The bucket name is reserved."},
	InvalidTokenId:              {"InvalidTokenId", 403, "The provided token is malformed or otherwise invalid."},
	XAmzContentChecksumMismatch: {"XAmzContentChecksumMismatch", 400, "The checksum you specified did not match the calculated one."},
}

// String returns the name of the code in S3.
func (c Code) String() string {
	if c >= codes {
		return "InternalError"
	}
	return table[c].name
}

// Status returns the HTTP status of the code.
func (c Code) Status() int {
	if c >= codes {
		return 500
	}
	return table[c].status
}

// Message returns the default message of the code.
func (c Code) Message() string {
	if c >= codes {
		return table[InternalError].message
	}
	return table[c].message
}

// Lookup returns a code by its name in S3.
func Lookup(name string) (Code, bool) {
	for c := range table {
		if table[c].name == name {
			return Code(c), true
		}
	}
	return InternalError, false
}

// Codes returns all codes, for tests and documentation.
func Codes() []Code {
	cs := make([]Code, codes)
	for i := range cs {
		cs[i] = Code(i)
	}
	return cs
}

// Field is an extra element of an error's XML, such as Key or ArgumentName.
type Field struct{ Name, Value string }

// Error is an error response.
type Error struct {
	Code    Code
	Reason  errs.Reason // optional
	Message string      // "": the default message of the code
	Detail  string      // cairn's explanation, if the message is AWS's sentence
	Fields  []Field     // in the order in which they are written
	Header  []Field     // extra response headers
	Err     error       // the cause, or nil; never shown to clients

	advice string // a sentence that follows the message: see WithAdvice and Exceeded
}

// New returns an error with a message. "" means the default message of the code. A message that AWS does not use with
// the code becomes the detail: see Error.Text.
func New(c Code, message string, fields ...Field) *Error {
	return &Error{Code: c, Message: message, Fields: fields}
}

// Explain returns an error with AWS's sentence as its message and cairn's explanation as its detail.
func Explain(c Code, sentence, detail string, fields ...Field) *Error {
	return &Error{Code: c, Message: sentence, Detail: detail, Fields: fields}
}

// Because sets the reason, and returns e.
func (e *Error) Because(r errs.Reason) *Error {
	e.Reason = r
	return e
}

// WithAdvice adds a sentence to AWS's message, and returns e. It is for errors that users cannot correct without it,
// because clients do not show the detail.
func (e *Error) WithAdvice(sentence string) *Error {
	e.advice = sentence
	return e
}

// WithCode returns a copy with another code, and the same message and explanation as far as that code allows.
func (e *Error) WithCode(c Code) *Error {
	return &Error{Code: c, Reason: e.Reason, Message: e.Text(), Detail: e.Explanation(), Fields: e.Fields, Header: e.Header, Err: e.Err}
}

// Text returns the message for the client. Users search for AWS's sentences and programs compare them, so they take
// precedence over cairn's: see Explanation.
func (e *Error) Text() string {
	text := e.Message
	if text == "" || !e.Code.hasMessage(text) {
		text = e.Code.Message()
	}
	if e.advice != "" {
		return strings.TrimSuffix(text, ".") + ". " + e.advice
	}
	return text
}

// Explanation returns cairn's text in addition to Text, or "".
func (e *Error) Explanation() string {
	if e.Detail == "" && e.Message != "" && !e.Code.hasMessage(e.Message) {
		return e.Message
	}
	return e.Detail
}

func (e *Error) Error() string {
	s := e.Code.String() + ": " + e.Text()
	if detail := e.Explanation(); detail != "" {
		s += " (" + detail + ")"
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *Error) Unwrap() error { return e.Err }

// use specifies where the detail of an error of package errs goes.
type use uint8

const (
	toLog     use = iota // to the log: it describes internals for the operator
	toDetail             // it explains AWS's sentence
	toMessage            // AWS has no sentence for the kind, or several: see awsMessageOf
	toLimit              // it names the limit, and follows AWS's sentence
)

// kindCode returns the code for a kind of package errs, and the use of the error's detail.
func kindCode(k errs.Kind) (Code, use) {
	switch k {
	case errs.NoSuchBucket:
		return NoSuchBucket, toLog
	case errs.NoSuchKey:
		return NoSuchKey, toLog
	case errs.NoSuchVersion:
		return NoSuchVersion, toLog
	case errs.NoSuchUpload:
		return NoSuchUpload, toLog
	case errs.BucketAlreadyExists:
		return BucketAlreadyExists, toLog
	case errs.BucketAlreadyOwned:
		return BucketAlreadyOwnedByYou, toLog
	case errs.BucketNotEmpty:
		return BucketNotEmpty, toMessage
	case errs.BucketBusy:
		return OperationAborted, toLog
	case errs.PreconditionFailed:
		return PreconditionFailed, toLog
	case errs.ConditionalConflict:
		return ConditionalRequestConflict, toLog
	case errs.IsDeleteMarker:
		return MethodNotAllowed, toLog
	case errs.ObjectLocked:
		return AccessDenied, toDetail
	case errs.InvalidPart:
		return InvalidPart, toDetail
	case errs.InvalidPartOrder:
		return InvalidPartOrder, toLog
	case errs.EntityTooSmall:
		return EntityTooSmall, toDetail
	case errs.EntityTooLarge:
		return EntityTooLarge, toLimit
	case errs.InvalidRange:
		return InvalidRange, toLog
	case errs.InvalidArgument:
		return InvalidArgument, toMessage
	case errs.InvalidRequest:
		return InvalidRequest, toMessage
	case errs.InvalidStorageClass:
		return InvalidStorageClass, toLog
	case errs.InvalidObjectState:
		return InvalidObjectState, toDetail
	case errs.RestoreInProgress:
		return RestoreAlreadyInProgress, toLog
	case errs.InvalidState:
		return InvalidBucketState, toMessage
	case errs.NotImplemented:
		return NotImplemented, toMessage
	case errs.AccessDenied:
		return AccessDenied, toLog
	case errs.BadDigest:
		return BadDigest, toMessage
	case errs.IncompleteBody:
		return IncompleteBody, toLog
	case errs.TooManyBuckets:
		return TooManyBuckets, toLog
	case errs.Busy:
		return SlowDown, toLog
	case errs.NotLeader, errs.WrongRange, errs.OutcomeUnknown, errs.TooLate, errs.Conflict, errs.StaleEpoch,
		errs.Unavailable, errs.DriveFailed, errs.Closed, errs.Timeout:
		return ServiceUnavailable, toLog
	case errs.DriveFull: // a retry would fail, too
		return InsufficientStorage, toLog
	}
	return InternalError, toLog // Other, NotFound, Gone, Corrupt, Foreign: the client caused none of these
}

// From converts any error to an error response. It returns an *Error in the chain as it is. Otherwise, it converts the
// error by its kind, or to InternalError. The cause stays in Err.
func From(err error) *Error {
	if s3, ok := errors.AsType[*Error](err); ok {
		return s3
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		c, use := kindCode(e.Kind)
		out := &Error{Code: c, Reason: e.Reason, Message: awsMessageOf(e), Err: err}
		if e.Kind == errs.ObjectLocked {
			out.Reason = errs.VersionLocked
		}
		if e.Reason == errs.HistoryLeft { // commands and the console give other advice
			out.Fields = []Field{{"Cause", CauseHistory}}
		}
		switch {
		case use == toLimit:
			out.advice = e.Detail
		case use == toDetail, use == toMessage && out.Message != "":
			out.Detail = e.Detail
		case use == toMessage:
			out.Message = e.Detail
		}
		return out
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return &Error{Code: ServiceUnavailable, Err: err}
	}
	return &Error{Code: InternalError, Err: err}
}

// kindOf returns the closest kind of package errs for the codes with which a body can be rejected.
func kindOf(c Code) errs.Kind {
	switch c {
	case BadDigest, XAmzContentSHA256Mismatch, SignatureDoesNotMatch:
		return errs.BadDigest
	case IncompleteBody, RequestTimeout:
		return errs.IncompleteBody
	case EntityTooLarge:
		return errs.EntityTooLarge
	}
	return errs.InvalidRequest
}

// Wrap converts an error response to an error of package errs, so that it can pass through packages that only know
// kinds. From returns the original response again.
func Wrap(op string, e *Error) error {
	return errs.Wrap(kindOf(e.Code), op, "", e)
}
