package iam

import (
	"errors"
	"fmt"

	"cairn/storage/base/errs"
)

// Error codes of IAM.
const (
	NoSuchEntity            = "NoSuchEntity"
	EntityAlreadyExists     = "EntityAlreadyExists"
	DeleteConflict          = "DeleteConflict"
	LimitExceeded           = "LimitExceeded"
	MalformedPolicyDocument = "MalformedPolicyDocument"
	InvalidInput            = "InvalidInput"
	ValidationError         = "ValidationError"
	ConcurrentModification  = "ConcurrentModification"
	PolicyNotAttachable     = "PolicyNotAttachable"
	PasswordPolicyViolation = "PasswordPolicyViolation"
	UnmodifiableEntity      = "UnmodifiableEntity"
	// PasswordRenewalRequired does not exist in AWS, where the console itself asks for the new password.
	PasswordRenewalRequired = "PasswordRenewalRequired"
)

// Refusal is an error that has its own code in IAM. Nothing was changed.
type Refusal struct {
	Code string
	err  *errs.Error
}

func (r *Refusal) Error() string { return r.err.Detail }

// Unwrap returns an errs.Error: NotFound, InvalidArgument, or InvalidState for a conflict with the current state.
func (r *Refusal) Unwrap() error { return r.err }

func refuse(code, format string, args ...any) error {
	kind := errs.InvalidArgument
	switch code {
	case NoSuchEntity:
		kind = errs.NotFound
	case EntityAlreadyExists, DeleteConflict, LimitExceeded, ConcurrentModification:
		kind = errs.InvalidState
	}
	return &Refusal{code, errs.New(kind, "iam", "", fmt.Sprintf(format, args...))}
}

// Malformed returns the error for a policy that cannot be parsed.
func Malformed(why error) error { return refuse(MalformedPolicyDocument, "%s", why) }

func isRefusal(err error) bool {
	var r *Refusal
	return errors.As(err, &r)
}
