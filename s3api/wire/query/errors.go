package query

import (
	"context"
	"encoding/xml"
	"errors"
	"net/http"
	"strings"

	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Refuse returns the response to a request that selects no action.
func (h *Handler) Refuse(id string, err error) (status int, answer []byte) {
	return h.refuse(&Call{RequestID: id}, err)
}

func (h *Handler) refuse(c *Call, err error) (status int, answer []byte) {
	e := describe(err)
	out := refusal{Type: "Sender", Code: e.Code, Message: e.Message, RequestID: c.RequestID}
	if e.Status >= http.StatusInternalServerError {
		out.Type = "Receiver"
	}
	action := ""
	if c.service != nil {
		out.Namespace, action = c.service.Namespace, c.Action()
	} else if len(h.services) > 0 {
		out.Namespace = h.services[0].Namespace
	}
	if e.Status == http.StatusInternalServerError && !errors.Is(err, context.Canceled) {
		h.log.Error("request failed", "operation", action, "request", c.RequestID, "err", err)
	}
	answer, err = xml.Marshal(out)
	if err != nil { // cannot happen: strings can always be encoded
		return http.StatusInternalServerError, nil
	}
	return e.Status, answer
}

type refusal struct {
	XMLName   xml.Name `xml:"ErrorResponse"`
	Namespace string   `xml:"xmlns,attr"`
	Type      string   `xml:"Error>Type"`
	Code      string   `xml:"Error>Code"`
	Message   string   `xml:"Error>Message"`
	RequestID string   `xml:"RequestId"`
}

// describe converts any error to a response.
func describe(err error) *Error {
	var e *Error
	var s3 *s3err.Error
	var known *errs.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.As(err, &s3):
		return ofS3(s3)
	case errors.As(err, &known):
		return ofKind(known)
	case errors.Is(err, context.DeadlineExceeded):
		return unavailable()
	}
	return refused(http.StatusInternalServerError, "InternalFailure", "The request processing has failed because of an unknown error, exception or failure.")
}

func unavailable() *Error {
	return refused(http.StatusServiceUnavailable, "ServiceUnavailable", "The request has failed due to a temporary failure of the server.")
}

// ofS3 converts S3 errors about signatures and keys to those of other services.
func ofS3(e *s3err.Error) *Error {
	switch e.Code {
	case s3err.InvalidAccessKeyId, s3err.InvalidToken:
		return refused(http.StatusForbidden, "InvalidClientTokenId", "The security token included in the request is invalid.")
	case s3err.ExpiredToken:
		return refused(http.StatusForbidden, "ExpiredToken", "The security token included in the request is expired")
	case s3err.AuthorizationHeaderMalformed, s3err.AuthorizationQueryParametersError:
		return refused(http.StatusBadRequest, "IncompleteSignature", e.Text())
	case s3err.RequestTimeTooSkewed:
		return refused(http.StatusBadRequest, "RequestExpired", e.Text())
	case s3err.MaxMessageLengthExceeded:
		return refused(http.StatusRequestEntityTooLarge, "RequestEntityTooLarge", strings.TrimSpace(e.Text()+" "+e.Explanation()))
	}
	return refused(e.Code.Status(), e.Code.String(), e.Text())
}

func ofKind(e *errs.Error) *Error {
	message := e.Detail
	if message == "" {
		message = e.Kind.String()
	}
	switch e.Kind {
	case errs.AccessDenied:
		return refused(http.StatusForbidden, "AccessDenied", message)
	case errs.InvalidArgument, errs.InvalidRequest:
		return refused(http.StatusBadRequest, "ValidationError", message)
	case errs.NotFound:
		return refused(http.StatusNotFound, "NoSuchEntity", message)
	case errs.Conflict:
		return refused(http.StatusConflict, "ConcurrentModification", "The request was rejected because multiple requests to change this object were submitted simultaneously. Wait a few minutes and submit your request again.")
	case errs.NotImplemented:
		return refused(http.StatusNotImplemented, "NotImplemented", message)
	case errs.Busy, errs.Unavailable, errs.Timeout, errs.NotLeader, errs.OutcomeUnknown, errs.Closed:
		return unavailable()
	}
	return refused(http.StatusInternalServerError, "InternalFailure", "The request processing has failed because of an unknown error, exception or failure.")
}
