package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"

	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// operation is the declaration behind all kinds of operations. It needs at least pattern, action and doc.
type operation[Req any] struct {
	pattern    string             // "POST /v1/users/{name}/keys"
	action     string             // that policies must allow
	planAction string             // if set, a GET of the same path only plans, and needs this action
	resource   routing.Resource   // Bucket: the one in the parameter bucket, whose owner is always allowed the action
	doc        string             // for docs/reference/admin-api.md
	request    func(*codec, *Req) // maps and checks the parameters and the body
	errors     statuses
	body       routing.Body // default: routing.SmallJSON
	pool       routing.Pool // default: routing.Requests
	options    option

	item        string // of a Stream or List: the field of a line that contains an item; "": the line is the item
	result      string // of a Stream or Job: the field of the last line; of a Download: the trailer
	busy        string // of a Job: if set, one runs at a time, and other requests get this message with 409
	contentType string // of a Download
}

// option is a deviation from the usual requests and responses.
type option uint

const (
	noStore       option = 1 << iota // the response must not be cached
	batchLines                       // lines that follow each other quickly are flushed together
	partialResult                    // a Job reports its result together with an error
)

func (o operation[Req]) has(x option) bool { return o.options&x != 0 }

// None is the request of an operation without parameters.
type None struct{}

// NoRequest adapts fn to an Endpoint without parameters.
func NoRequest[Resp any](fn func(context.Context) (Resp, error)) func(context.Context, None) (Resp, error) {
	return func(ctx context.Context, _ None) (Resp, error) { return fn(ctx) }
}

// Endpoint is an operation that responds with one JSON document.
type Endpoint[Req, Resp any] operation[Req]

// Handle returns the handler that serves the operation with fn.
func (e Endpoint[Req, Resp]) Handle(fn func(context.Context, Req) (Resp, error)) Handler {
	o := operation[Req](e)
	return o.handler("", func(ctx context.Context, w http.ResponseWriter, in Req) error {
		out, err := fn(ctx, in)
		if err != nil {
			o.errors.refuse(w, err)
			return nil
		}
		awaitSecondary(ctx, w)
		if o.has(noStore) {
			w.Header().Set("Cache-Control", "no-store")
		}
		var text bytes.Buffer
		enc := json.NewEncoder(&text)
		enc.SetIndent("", "  ")
		if err := enc.Encode(out); err != nil {
			return err
		}
		return writeDocument(ctx, w, text.Bytes())
	})
}

// Call sends a request and returns its response. A pointer is never nil, even with an error.
func (e Endpoint[Req, Resp]) Call(ctx context.Context, c *Client, in Req) (out Resp, err error) {
	out = allocate[Resp]()
	resp, err := operation[Req](e).send(ctx, c, in)
	if err != nil {
		return out, err
	}
	defer resp.Body.Close()
	into := any(&out)
	if reflect.TypeFor[Resp]().Kind() == reflect.Pointer { // null must not reset it
		into = out
	}
	body := io.LimitReader(resp.Body, responseBytesMax)
	if resp.key != nil {
		body, err = readSealed(body, resp.key)
	}
	if err == nil {
		err = json.NewDecoder(body).Decode(into)
	}
	if v, ok := into.(interface{ validate() error }); ok && err == nil {
		err = v.validate()
	}
	if err != nil {
		return out, fmt.Errorf("response from %s: %w", c.Base, err)
	}
	return out, nil
}

// Command is an operation without a result.
type Command[Req any] operation[Req]

// Handle returns the handler that serves the operation with fn.
func (e Command[Req]) Handle(fn func(context.Context, Req) error) Handler {
	return Endpoint[Req, None](e).Handle(func(ctx context.Context, in Req) (None, error) { return None{}, fn(ctx, in) })
}

// Call sends a request and waits for its success.
func (e Command[Req]) Call(ctx context.Context, c *Client, in Req) error {
	resp, err := operation[Req](e).send(ctx, c, in)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// handler returns a Handler that calls serve with each valid request.
func (o operation[Req]) handler(response string, serve func(context.Context, http.ResponseWriter, Req) error) Handler {
	sample := o.encode(allocate[Req]())
	route := withDefaults(routing.Route{Pattern: o.pattern, Action: o.action, Resource: o.resource, Body: o.body, Pool: o.pool})
	h := Handler{Routes: []routing.Route{route}, Doc: o.doc, Params: sample.names, Body: sample.bodyType, Response: response}
	if o.planAction != "" {
		route.Pattern, route.Action = "GET "+strings.Fields(o.pattern)[1], o.planAction
		h.Routes = append(h.Routes, route)
	}
	h.serve = func(w http.ResponseWriter, r *http.Request) error {
		in, err := o.decode(r)
		if err != nil {
			http.Error(w, errs.Message(err), http.StatusBadRequest)
			return nil
		}
		return serve(r.Context(), w, in)
	}
	return h
}

func (o operation[Req]) send(ctx context.Context, c *Client, in Req) (response, error) {
	r := o.encode(in)
	if r.err != nil {
		return response{}, r.err
	}
	return c.send(ctx, request{r.method, strings.TrimSuffix(r.path+"?"+r.query.Encode(), "?"), r.body})
}

// allocate returns the zero T, or a pointer to a zero value if T is a pointer.
func allocate[T any]() (v T) {
	if t := reflect.TypeFor[T](); t.Kind() == reflect.Pointer {
		return reflect.New(t.Elem()).Interface().(T)
	}
	return v
}
