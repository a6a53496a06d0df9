package kms

import (
	"errors"
	"fmt"

	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Error codes of KMS.
const (
	AlreadyExists     = "AlreadyExistsException"
	Disabled          = "DisabledException"
	InvalidAliasName  = "InvalidAliasNameException"
	InvalidCiphertext = "InvalidCiphertextException"
	IncorrectKey      = "IncorrectKeyException"
	InvalidState      = "KMSInvalidStateException"
	KeyUnavailable    = "KeyUnavailableException"
	LimitExceeded     = "LimitExceededException"
	MalformedPolicy   = "MalformedPolicyDocumentException"
	NotFound          = "NotFoundException"
	StoreNotFound     = "CustomKeyStoreNotFoundException"
	StoreHasKeys      = "CustomKeyStoreHasCMKsException"
	TagException      = "TagException"
	Unsupported       = "UnsupportedOperationException"
	Validation        = "ValidationException"
	DependencyTimeout = "DependencyTimeoutException"
)

// Refusal is an error that has its own code in KMS. Nothing was changed. For S3, it is the matching S3 error, such as
// KMS.DisabledException.
type Refusal struct {
	Code string
	s3   *s3err.Error
}

func (r *Refusal) Error() string { return r.s3.Text() }

// Unwrap returns the S3 error, which wraps an error of package errs.
func (r *Refusal) Unwrap() error { return r.s3 }

func refuse(code, format string, args ...any) error { return refusal(code, nil, format, args...) }

// refusal is refuse with a cause that clients do not see.
func refusal(code string, cause error, format string, args ...any) error {
	kind, s3 := errs.InvalidArgument, s3err.InvalidArgument
	switch code {
	case NotFound, StoreNotFound:
		kind, s3 = errs.NotFound, s3err.KMSNotFound
	case Disabled:
		kind, s3 = errs.InvalidState, s3err.KMSDisabled
	case InvalidState:
		kind, s3 = errs.InvalidState, s3err.KMSInvalidState
	case InvalidCiphertext, IncorrectKey:
		kind, s3 = errs.Corrupt, s3err.KMSInvalidCiphertext
	case KeyUnavailable: // not Unavailable: the metadata plane would retry that for seconds
		kind, s3 = errs.Corrupt, s3err.KMSKeyUnavailable
	case DependencyTimeout:
		kind, s3 = errs.Unavailable, s3err.KMSDependencyTimeout
	case AlreadyExists, LimitExceeded, StoreHasKeys:
		kind = errs.InvalidState
	case Unsupported:
		kind, s3 = errs.NotImplemented, s3err.NotImplemented
	}
	message := fmt.Sprintf(format, args...)
	return &Refusal{code, &s3err.Error{Code: s3, Message: message, Err: &errs.Error{Kind: kind, Op: "kms", Detail: message, Err: cause}}}
}

// Is reports whether an error is a Refusal with this code.
func Is(err error, code string) bool {
	var r *Refusal
	return errors.As(err, &r) && r.Code == code
}
