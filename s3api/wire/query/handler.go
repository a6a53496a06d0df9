package query

import (
	"bytes"
	"encoding/xml"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// Limits for requests.
const (
	BytesMax  = 1 << 20 // of a form
	paramsMax = 2000    // in a request: the largest one in AWS has some hundreds
)

// Config of a handler.
type Config struct {
	Logger *slog.Logger // default none
}

// Handler finds the actions for requests and runs them. It does not change after New and is safe for concurrent use.
type Handler struct {
	log      *slog.Logger
	services []Service
	actions  map[actionKey]found
}

type actionKey struct{ version, name string }

type found struct {
	service *Service
	action  *Action
}

// New returns a Handler for services with different versions.
func New(cfg Config, services ...Service) *Handler {
	h := &Handler{log: cfg.Logger, services: services, actions: make(map[actionKey]found)}
	if h.log == nil {
		h.log = slog.New(slog.DiscardHandler)
	}
	for i := range services {
		for j := range services[i].Actions {
			a := &services[i].Actions[j]
			h.actions[actionKey{services[i].Version, a.Name}] = found{&services[i], a}
		}
	}
	return h
}

// Find parses the parameters of a request from the query of its URL and from its form, and finds the action. The caller
// is not known yet: s3api sets the remaining fields of the Call.
func (h *Handler) Find(query string, form []byte) (*Call, error) {
	c := &Call{Form: make(url.Values)}
	for _, text := range [...]string{query, string(form)} {
		if strings.Count(text, "&") >= paramsMax {
			return nil, refused(http.StatusBadRequest, "MalformedQueryString", "The request has too many parameters: the limit is "+strconv.Itoa(paramsMax)+".")
		}
		params, err := url.ParseQuery(text)
		if err != nil {
			return nil, refused(http.StatusBadRequest, "MalformedQueryString", "The parameters are not of the form name=value&name=value.")
		}
		for name, values := range params {
			// The order of equal names in a URL is not signed, so an attacker could change which one applies.
			if len(values) > 1 || len(c.Form[name]) > 0 {
				return nil, refused(http.StatusBadRequest, "MalformedQueryString", "The parameter "+errs.Clip(name)+" is given twice.")
			}
			c.Form[name] = values
		}
	}
	name, version := c.Form.Get("Action"), c.Form.Get("Version")
	if name == "" {
		return nil, refused(http.StatusBadRequest, "MissingAction", "The request has no parameter Action.")
	}
	f, ok := h.actions[actionKey{version, name}]
	if !ok {
		return nil, refused(http.StatusBadRequest, "InvalidAction", "Could not find operation "+errs.Clip(name)+" for version "+errs.Clip(version))
	}
	c.service, c.action = f.service, f.action
	return c, nil
}

// Service returns the name of the requested service, as in signatures.
func (c *Call) Service() string { return c.service.Name }

// Action returns the name of the action, as in policies: sts:AssumeRole.
func (c *Call) Action() string { return c.service.Name + ":" + c.action.Name }

// Respond runs the action of a call and returns the response. refused is the reason if the action failed.
func (h *Handler) Respond(c *Call) (status int, answer []byte, refused error) {
	result, err := h.do(c)
	if err == nil {
		if answer, err = encode(c, result); err == nil {
			return http.StatusOK, answer, nil
		}
	}
	status, answer = h.refuse(c, err)
	return status, answer, err
}

func (h *Handler) do(c *Call) (any, error) {
	if c.Who == nil && c.action.Access != routing.Public {
		return nil, refused(http.StatusForbidden, "MissingAuthenticationToken", "Request is missing Authentication Token")
	}
	return c.action.Handle(c)
}

// encode encodes the response: <NameResponse><NameResult>...</NameResult><ResponseMetadata>...
func encode(c *Call, result any) ([]byte, error) {
	var b bytes.Buffer
	e := xml.NewEncoder(&b)
	root := xml.StartElement{Name: xml.Name{Local: c.action.Name + "Response"}, Attr: []xml.Attr{{Name: xml.Name{Local: "xmlns"}, Value: c.service.Namespace}}}
	if err := e.EncodeToken(root); err != nil {
		return nil, err
	}
	if result != nil {
		if err := e.EncodeElement(result, element(c.action.Name+"Result")); err != nil {
			return nil, err
		}
	}
	if err := e.EncodeElement(metadata{c.RequestID}, element("ResponseMetadata")); err != nil {
		return nil, err
	}
	if err := e.EncodeToken(root.End()); err != nil {
		return nil, err
	}
	err := e.Close()
	return b.Bytes(), err
}

func element(name string) xml.StartElement { return xml.StartElement{Name: xml.Name{Local: name}} }

type metadata struct{ RequestId string }

func refused(status int, code, message string) *Error {
	return &Error{Status: status, Code: code, Message: message}
}

// Denied returns the error for a caller without permission for an action on a resource, an ARN. why is for the
// operator.
func Denied(who *policy.Identity, action, resource, why string) *Error {
	e := refused(http.StatusForbidden, "AccessDenied", "User: "+who.ARN+" is not authorized to perform: "+action+" on resource: "+resource)
	e.Why = why
	return e
}

// Body returns the limits of a request's form.
func Body() routing.Body {
	return routing.Body{Format: routing.Form, BytesMax: BytesMax, ItemsMax: paramsMax}
}

// Routes returns a row for each action.
func (h *Handler) Routes() (routes []routing.Route) {
	for _, s := range h.services {
		for _, a := range s.Actions {
			routes = append(routes, routing.Route{API: routing.Query, Pattern: "POST /?Action=" + a.Name + "&Version=" + s.Version, Service: s.Name,
				Access: a.Access, Action: s.Name + ":" + a.Name, Resource: routing.Account, Audit: a.Name, Body: Body()})
		}
	}
	return routes
}
