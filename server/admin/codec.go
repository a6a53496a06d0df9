package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// codec maps between a request's Go value and its HTTP form. An operation describes this once, by calling a method for
// each field. In a server, these calls fill and check the fields. In a client, they build the HTTP request.
type codec struct {
	received *http.Request // nil in a client
	query    url.Values
	hasBody  bool  // the operation takes one
	err      error // the first

	method, path string
	body         []byte
	bodyType     reflect.Type
	names        []string // of the parameters
}

// serviceBody limits the settings of an external service, with certificates.
var serviceBody = routing.Body{Format: routing.JSON, BytesMax: 256 << 10, ItemsMax: 20_000}

func (o operation[Req]) encode(in Req) *codec {
	c := &codec{query: url.Values{}}
	c.method, c.path, _ = strings.Cut(o.pattern, " ")
	if o.request != nil {
		o.request(c, &in)
	}
	return c
}

func (o operation[Req]) decode(r *http.Request) (Req, error) {
	c, in := &codec{received: r, query: r.URL.Query()}, allocate[Req]()
	_, err := url.ParseQuery(r.URL.RawQuery)
	// The parser skips a malformed parameter, which may be the one that asks for a plan.
	c.require(err == nil || r.Method == http.MethodGet, "cannot parse the parameters: %w", err)
	if o.request != nil {
		o.request(c, &in)
	}
	// Likewise, that parameter may be in a form, which curl -d sends.
	c.require(c.hasBody || r.ContentLength == 0, "this request takes no body: put its parameters into the query")
	return in, c.err
}

func (c *codec) decoding() bool { return c.received != nil }

// fail rejects the request, unless err is nil.
func (c *codec) fail(err error) { c.err = cmp.Or(c.err, err) }

// require makes the server respond with 400 and a message unless ok is true. Clients check nothing.
func (c *codec) require(ok bool, format string, args ...any) {
	if !ok && c.decoding() {
		c.fail(fmt.Errorf(format, args...))
	}
}

// requireOf is like require, with a message about a subject.
func (c *codec) requireOf(subject string, ok bool, message string) {
	c.require(ok, "%w", errs.New(errs.InvalidArgument, "", subject, message))
}

// param sends text, unless it is empty, and returns it. In a server, it returns the received text.
func (c *codec) param(name, text string) string {
	if c.names = append(c.names, name); !c.decoding() && text != "" {
		c.query.Set(name, text)
	}
	return c.query.Get(name)
}

func (c *codec) text(name string, v *string) { *v = c.param(name, *v) }

// flag maps a parameter that is true or false, and false if it is missing.
func (c *codec) flag(name string, v *bool) {
	text := ""
	if *v {
		text = "true"
	}
	text = c.param(name, text)
	*v = text == "true"
	valid := (text == "true" || text == "false") && c.unambiguous(name)
	c.require(valid || !c.query.Has(name), "%s must be true or false", name)
}

// unambiguous reports whether all occurrences of a parameter have the same value.
func (c *codec) unambiguous(name string) bool {
	return !slices.ContainsFunc(c.query[name], func(text string) bool { return text != c.query.Get(name) })
}

// boolean reports whether the parameter is present and valid, like integer, unsigned and duration.
func (c *codec) boolean(name string, v *bool) bool {
	return parsed(c, name, v, strconv.ParseBool) && c.unambiguous(name)
}

func (c *codec) integer(name string, v *int) bool { return parsed(c, name, v, strconv.Atoi) }

func (c *codec) unsigned(name string, v *uint64) bool {
	return parsed(c, name, v, func(text string) (uint64, error) { return strconv.ParseUint(text, 10, 64) })
}

func (c *codec) duration(name string, v *time.Duration) bool {
	return parsed(c, name, v, time.ParseDuration)
}

// instant maps a required time.
func (c *codec) instant(name string, v *time.Time) {
	var err error
	*v, err = time.Parse(time.RFC3339, c.param(name, v.Format(time.RFC3339Nano)))
	c.require(err == nil, "%s is %s: want a time like 2027-01-01T00:00:00Z", name, c.query.Get(name))
}

func parsed[T any](c *codec, name string, v *T, parse func(string) (T, error)) bool {
	var err error
	*v, err = parse(c.param(name, fmt.Sprint(*v)))
	return err == nil
}

// byDefault gives a missing or empty parameter a value, and returns the parameter's text.
func (c *codec) byDefault(name string, v any) string {
	if c.decoding() && c.query.Get(name) == "" {
		c.query.Set(name, fmt.Sprint(v))
	}
	return c.query.Get(name)
}

// planByMethod maps "only plan" to the method of an operation with a planAction.
func (c *codec) planByMethod(v *bool) {
	if c.decoding() {
		*v = c.received.Method != http.MethodPost
	} else if *v {
		c.method = http.MethodGet
	}
}

// plan is like planByMethod, but also accepts the parameter plan. Any value except "false" counts, so that a typing
// error does no harm.
func (c *codec) plan(v *bool) {
	c.planByMethod(v)
	*v = c.param("plan", "") != "false" && c.query.Has("plan") || !c.unambiguous("plan") || *v
}

// segment maps a variable part of the path.
func (c *codec) segment(name string, v *string) {
	if c.decoding() {
		*v = c.received.PathValue(name)
	}
	c.path = strings.Replace(c.path, "{"+name+"}", url.PathEscape(*v), 1)
}

// json maps the body to the value that v points to. strict rejects unknown fields.
func (c *codec) json(v any, strict bool) (err error) {
	c.hasBody = true
	if !c.decoding() {
		c.bodyType = reflect.TypeOf(v).Elem()
		c.body, err = json.Marshal(v)
		c.fail(err)
		return err
	}
	dec := json.NewDecoder(c.received.Body)
	if strict {
		dec.DisallowUnknownFields()
	}
	return dec.Decode(v)
}

// jsonBody describes a request that consists of its body. Error messages begin with what.
func jsonBody[T any](what string) func(*codec, **T) {
	return func(c *codec, v **T) { c.fail(errs.Wrap(errs.InvalidArgument, "", what, c.json(*v, true))) }
}

// plainJSONBody is like jsonBody, with messages that name no kind of error.
func plainJSONBody[T any](what string) func(*codec, **T) {
	return func(c *codec, v **T) {
		err := c.json(*v, true)
		c.require(err == nil, "%s: %w", what, err)
	}
}

func nameInPath(c *codec, name *string)    { c.segment("name", name) }
func bucketParam(c *codec, bucket *string) { c.text("bucket", bucket) }
