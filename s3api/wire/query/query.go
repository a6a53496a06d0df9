// Package query implements AWS's query protocol, which IAM and STS use: POST / with a form that contains Action,
// Version and parameters, and a response in XML. Other packages implement the actions. Package s3api receives the
// requests on the S3 port and authenticates them.
package query

import (
	"context"
	"net/url"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/routing"
)

// Service is an AWS service. The Version in a request selects the service.
type Service struct {
	Name      string // in the scope of signatures: iam, sts
	Version   string // 2010-05-08
	Namespace string // of its responses: https://iam.amazonaws.com/doc/2010-05-08/
	Actions   []Action
}

// Action is one action of a service.
type Action struct {
	Name   string
	Access routing.Access // with Public, the action identifies the caller itself: the request needs no signature
	// Handle returns the value that encoding/xml encodes inside <NameResult>; nil: the response has no such element.
	// Errors of type *Error are returned as they are. Errors of package errs are converted by their kind, and others
	// become InternalFailure.
	Handle func(*Call) (result any, err error)
}

// Call is a request for an action.
type Call struct {
	Context   context.Context
	Form      url.Values
	Who       *policy.Identity // nil: the request has no signature
	AccessKey string           // the access key that signed the request
	Secret    string           // of that key
	SourceIP  string
	Secure    bool // the request used TLS
	UserAgent string
	Region    string    // of the store
	Time      time.Time // current time
	RequestID string
	Here      bool // this process signed the request for its user, as the console does

	service *Service
	action  *Action
}

// Error is an error response.
type Error struct {
	Status  int // of HTTP
	Code    string
	Message string
	Why     string // the reason for the operator, which the client does not get; "": no further details
}

func (e *Error) Error() string { return e.Code + ": " + e.Message }
