package awsjson

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"

	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Config of a handler.
type Config struct {
	Logger *slog.Logger // default none
}

// Handler finds the actions for requests and runs them. It does not change after New and is safe for concurrent use.
type Handler struct {
	log      *slog.Logger
	services []Service
	actions  map[string]found // by X-Amz-Target
}

type found struct {
	service *Service
	action  *Action
}

// New returns a Handler for services with different targets.
func New(cfg Config, services ...Service) *Handler {
	h := &Handler{log: cfg.Logger, services: services, actions: make(map[string]found)}
	if h.log == nil {
		h.log = slog.New(slog.DiscardHandler)
	}
	for i := range services {
		for j := range services[i].Actions {
			a := &services[i].Actions[j]
			h.actions[services[i].Target+"."+a.Name] = found{&services[i], a}
		}
	}
	return h
}

// Find finds the action of a request by its X-Amz-Target. The caller is not known yet: s3api sets the remaining fields
// of the Call.
func (h *Handler) Find(target string, body []byte) (*Call, error) {
	f, ok := h.actions[target]
	if !ok {
		return nil, refused(http.StatusBadRequest, "UnknownOperationException", "There is no operation "+errs.Clip(target)+" here.")
	}
	return &Call{Body: body, service: f.service, action: f.action}, nil
}

// Decode decodes the request's document into a struct. It rejects parameters for which the struct has no field, by
// name: nothing is accepted and ignored.
func (c *Call) Decode(into any) error {
	if len(bytes.TrimSpace(c.Body)) == 0 {
		return nil // the same as {}
	}
	d := json.NewDecoder(bytes.NewReader(c.Body))
	d.DisallowUnknownFields()
	err := d.Decode(into)
	if err == nil {
		if _, err = d.Token(); err == io.EOF {
			return nil
		}
		return refused(http.StatusBadRequest, "SerializationException", "There is more than one JSON document.")
	}
	if name, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
		return refused(http.StatusBadRequest, "ValidationException", "The parameter "+errs.Clip(name)+" of "+c.action.Name+" is not implemented.")
	}
	if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return refused(http.StatusBadRequest, "SerializationException", "The parameter "+errs.Clip(kind.Field)+" can't be a "+kind.Value+".")
	}
	return refused(http.StatusBadRequest, "SerializationException", "The request is no JSON document.")
}

// Respond runs the action of a call and returns the response. refused is the reason if the action failed.
func (h *Handler) Respond(c *Call) (status int, answer []byte, refused error) {
	result, err := h.do(c)
	if err == nil {
		if result == nil {
			return http.StatusOK, []byte("{}"), nil
		}
		if answer, err = json.Marshal(result); err == nil {
			return http.StatusOK, answer, nil
		}
	}
	status, answer = h.refuse(c, err)
	return status, answer, err
}

func (h *Handler) do(c *Call) (any, error) {
	if c.Who == nil {
		return nil, refused(http.StatusBadRequest, "MissingAuthenticationTokenException", "Missing Authentication Token")
	}
	return c.action.Handle(c)
}

// ContentType returns the content type of responses for a target, which can be unknown.
func (h *Handler) ContentType(target string) string {
	name := target[:max(strings.LastIndexByte(target, '.'), 0)]
	for i := range h.services {
		if h.services[i].Target == name {
			return "application/x-amz-json-" + h.services[i].Version
		}
	}
	return "application/x-amz-json-1.1"
}

// Refuse returns the response to a request that selects no action.
func (h *Handler) Refuse(id string, err error) (status int, answer []byte) {
	return h.refuse(&Call{RequestID: id}, err)
}

func (h *Handler) refuse(c *Call, err error) (status int, answer []byte) {
	e := describe(err)
	if e.Status == http.StatusInternalServerError && !errors.Is(err, context.Canceled) {
		action := ""
		if c.service != nil {
			action = c.Action()
		}
		h.log.Error("request failed", "operation", action, "request", c.RequestID, "err", err)
	}
	answer, err = json.Marshal(struct {
		Type    string `json:"__type"`
		Message string `json:"message"`
	}{e.Code, e.Message})
	if err != nil { // cannot happen: strings can always be encoded
		return http.StatusInternalServerError, nil
	}
	return e.Status, answer
}

// describe converts any error to a response.
func describe(err error) *query.Error {
	var e *query.Error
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
	return internal()
}

func unavailable() *query.Error {
	return refused(http.StatusServiceUnavailable, "ServiceUnavailableException", "The request has failed due to a temporary failure of the server.")
}

func internal() *query.Error {
	return refused(http.StatusInternalServerError, "InternalFailure", "The request processing has failed because of an unknown error, exception or failure.")
}

// ofS3 converts S3 errors about signatures and keys to those of this protocol.
func ofS3(e *s3err.Error) *query.Error {
	switch e.Code {
	case s3err.InvalidAccessKeyId, s3err.InvalidToken:
		return refused(http.StatusBadRequest, "UnrecognizedClientException", "The security token included in the request is invalid.")
	case s3err.ExpiredToken:
		return refused(http.StatusBadRequest, "ExpiredTokenException", "The security token included in the request is expired")
	case s3err.SignatureDoesNotMatch, s3err.RequestTimeTooSkewed:
		return refused(http.StatusBadRequest, "InvalidSignatureException", e.Text())
	case s3err.AuthorizationHeaderMalformed, s3err.AuthorizationQueryParametersError:
		return refused(http.StatusBadRequest, "IncompleteSignatureException", e.Text())
	case s3err.AccessDenied:
		return refused(http.StatusBadRequest, "AccessDeniedException", e.Text())
	case s3err.MaxMessageLengthExceeded:
		return refused(http.StatusRequestEntityTooLarge, "RequestEntityTooLargeException", strings.TrimSpace(e.Text()+" "+e.Explanation()))
	case s3err.SlowDown:
		return refused(http.StatusBadRequest, "ThrottlingException", e.Text())
	}
	return refused(e.Code.Status(), e.Code.String(), e.Text())
}

func ofKind(e *errs.Error) *query.Error {
	message := e.Detail
	if message == "" {
		message = e.Kind.String()
	}
	switch e.Kind {
	case errs.AccessDenied:
		return refused(http.StatusBadRequest, "AccessDeniedException", message)
	case errs.InvalidArgument, errs.InvalidRequest:
		return refused(http.StatusBadRequest, "ValidationException", message)
	case errs.NotFound:
		return refused(http.StatusBadRequest, "NotFoundException", message)
	case errs.NotImplemented:
		return refused(http.StatusBadRequest, "UnsupportedOperationException", message)
	case errs.Busy, errs.Unavailable, errs.Timeout, errs.NotLeader, errs.OutcomeUnknown, errs.Closed, errs.Conflict:
		return unavailable()
	}
	return internal()
}

// IsDenied reports whether an error means that the caller has no permission or cannot be authenticated.
func IsDenied(err error) bool {
	if err == nil {
		return false
	}
	switch describe(err).Code {
	case "AccessDeniedException", "UnrecognizedClientException", "InvalidSignatureException", "ExpiredTokenException", "MissingAuthenticationTokenException":
		return true
	}
	return false
}

func refused(status int, code, message string) *query.Error {
	return &query.Error{Status: status, Code: code, Message: message}
}

// Body returns the limits of a request's document.
func Body() routing.Body {
	return routing.Body{Format: routing.JSON, BytesMax: BytesMax, ItemsMax: 10_000}
}

// Routes returns a row for each action.
func (h *Handler) Routes() (routes []routing.Route) {
	for _, s := range h.services {
		for _, a := range s.Actions {
			routes = append(routes, routing.Route{API: routing.AWSJSON, Pattern: "POST /", Header: map[string]string{"X-Amz-Target": s.Target + "." + a.Name}, Service: s.Name,
				Action: s.Name + ":" + a.Name, Resource: routing.Account, Audit: a.Name, Body: Body()})
		}
	}
	return routes
}
