// Package awsjson implements AWS's JSON protocol, which KMS, CloudTrail and CloudWatch use: POST / with the action in
// X-Amz-Target and a JSON document, and a response in JSON. Other packages implement the actions. Package s3api
// receives the requests on the S3 port and authenticates them.
package awsjson

import (
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
)

// Service is an AWS service. The Target in a request selects the service.
type Service struct {
	Name    string // in the scope of signatures, and before the colon of its actions in policies: kms, cloudtrail
	Target  string // the part of X-Amz-Target before the last dot: TrentService
	Version string // of the protocol, as in Content-Type: 1.0 or 1.1
	Actions []Action
}

// Action is one action of a service. Every action needs a signature.
type Action struct {
	Name string
	// Handle returns the value that encoding/json encodes; nil: an empty document. Errors of type *query.Error are
	// returned as they are, with their Code as __type. Errors of package errs are converted by their kind, and others
	// become InternalFailure.
	Handle func(*Call) (result any, err error)
}

// Call is a request for an action. It describes the caller like query.Call, but its Form is empty.
type Call struct {
	query.Call
	Body []byte // JSON, at most BytesMax; see Decode

	service *Service
	action  *Action
}

// BytesMax is the maximum size of a request's document.
const BytesMax = 1 << 20

// Service returns the name of the requested service, as in signatures.
func (c *Call) Service() string { return c.service.Name }

// Action returns the name of the action, as in policies: kms:CreateKey.
func (c *Call) Action() string { return c.service.Name + ":" + c.action.Name }

// Denied returns the error for a caller without permission for an action on a resource, an ARN. why is for the
// operator.
func Denied(who *policy.Identity, action, resource, why string) *query.Error {
	return &query.Error{Status: 400, Code: "AccessDeniedException", Message: "User: " + who.ARN + " is not authorized to perform: " + action + " on resource: " + resource, Why: why}
}
