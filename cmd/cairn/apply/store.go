package apply

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"path"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/wire/s3xml"
	"cairn/server/admin"
	"cairn/server/config"
)

// Store contains the clients of a store. Their credentials must belong to the root account.
type Store struct {
	S3    *client.Client
	Admin *admin.Client
	// Secure means that the server counts the requests of S3 as secure transport even without TLS.
	Secure bool
	// Progress is called often, but not concurrently.
	Progress func(text string)
}

const (
	readers           = 8
	requestTimeout    = time.Minute
	responseBytesMax  = 64 << 20
	minimumSizeHeader = "X-Amz-Transition-Default-Minimum-Object-Size"
)

type header = map[string][]string

func ownerID() string { return config.AccountID(config.RootName) }

func iamARN(resource string) string {
	return "arn:aws:iam::" + policy.AccountNumber(ownerID()) + ":" + resource
}

// send waits while a rate limit rejects the request.
func (s Store) send(ctx context.Context, r *client.Request) (h header, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	h, body, err = s.S3.WithPatience(client.LongPatience).Do(ctx, r, responseBytesMax)
	return h, body, reword(err)
}

// reword gives an error response of S3, S3 Control or IAM a text for people.
func reword(err error) error {
	if e := client.AsError(err); e != nil {
		doc, _ := s3xml.ParseResponse(e.Body) // without a document, the status remains
		e.Code = cmp.Or(e.Code, doc.Text("Error", "Code"))
		message := cmp.Or(e.Detail, e.Message, doc.Text("Error", "Message"), "the request has failed")
		e.Text = fmt.Sprintf("%s (%s)", message, cmp.Or(e.Code, fmt.Sprint(e.Status)))
	}
	return err
}

func (s Store) getXML(ctx context.Context, r *client.Request) (*s3xml.Element, error) {
	_, body, err := s.send(ctx, r)
	if err != nil {
		return nil, err
	}
	return s3xml.ParseResponse(body)
}

// iam calls an action with pairs of parameters and values, and returns its result, which may be nil.
func (s Store) iam(ctx context.Context, action string, pairs ...string) (*s3xml.Element, error) {
	form := url.Values{"Action": {action}, "Version": {"2010-05-08"}}
	for i := 0; i < len(pairs); i += 2 {
		form.Set(pairs[i], pairs[i+1])
	}
	if form.Get(iam.ReplayParameter) == "" {
		form.Del(iam.ReplayParameter)
	}
	doc, err := s.getXML(ctx, &client.Request{Method: "POST", Service: "iam", Body: []byte(form.Encode()),
		Header: header{"Content-Type": {"application/x-www-form-urlencoded"}}})
	return doc.Find(action + "Result"), err
}

func controlRequest(method, resource string) *client.Request {
	return &client.Request{Method: method, Bucket: "v20180820", Key: resource, Header: header{"X-Amz-Account-Id": {policy.AccountNumber(ownerID())}}}
}

// request returns a request for a setting of a bucket or, without one, of the account.
func (s setting) request(method, bucket string) *client.Request {
	if bucket == "" {
		return controlRequest(method, "configuration/"+s.sub)
	}
	return &client.Request{Method: method, Bucket: bucket, Query: s.sub + "=", Header: header{}}
}

func ownerGrant() object {
	return object{"Grantee": object{"Type": "CanonicalUser", "ID": ownerID()}, "Permission": "FULL_CONTROL"}
}

// put returns the request that stores or removes a value. For intelligentTiering, that is one configuration.
func (s setting) put(bucket string, v any) *client.Request {
	r, o := s.request("PUT", bucket), asObject(v)
	switch {
	case s.name == "notification" || s.name == "logging": // an empty document removes them
		r.Body = xmlDocument("", s.inXML(s.root), o)
		if s.name == "notification" { // a broker may start after the store
			r.Header.Set("X-Amz-Skip-Destination-Validation", "true")
		}
	case v == none{} || s.name == "tags" && len(o) == 0:
		r.Method = "DELETE"
	case s.name == "policy":
		r.Body = []byte(compactJSON(v))
	case s.name == "tags":
		r.Body = tagsDocument("Tagging/TagSet", o)
	case s.name == "acl":
		r.Body = xmlDocument("", record(s.root, record("Owner", text("ID")), listOf("AccessControlList", *s.item).is(wrapped)),
			object{"Owner": object{"ID": ownerID()}, "AccessControlList": append([]any{ownerGrant()}, asList(v)...)})
	case s.name == "intelligentTiering":
		r.Query, r.Body = "id="+sigv4.EscapeQuery(o.text("Id"))+"&"+r.Query, xmlDocument("", *s.item, o)
	default:
		if o.has(minimumSize) {
			r.Header.Set(minimumSizeHeader, o.text(minimumSize))
			v = o.with(object{minimumSize: nil})
		}
		around, name := path.Split(s.root)
		r.Body = xmlDocument(around, s.inXML(name), v)
	}
	return r
}

// get returns the value of a setting, or nil if it has none.
func (s Store) get(ctx context.Context, bucket string, of setting) (any, error) {
	if of.name == "intelligentTiering" {
		return s.getTiering(ctx, bucket, of)
	}
	h, body, err := s.send(ctx, of.request("GET", bucket))
	switch e := client.AsError(err); {
	case e != nil && e.Status == 404 && e.Code != "" && e.Code != "NoSuchBucket":
		return nil, nil
	case err != nil:
		return nil, err
	case of.name == "policy":
		return parsePolicy(string(body))
	}
	doc, err := s3xml.ParseResponse(body)
	if err != nil || len(doc.Children) == 0 {
		return nil, err
	}
	switch _, below, _ := strings.Cut(of.root, "/"); {
	case of.kind == textKind:
		return doc.Text(strings.Split(below, "/")...), nil
	case of.name == "tags":
		return tagsAt(doc, "TagSet", "Tag"), nil
	case of.name == "acl":
		var grants []any
		for _, g := range doc.All("AccessControlList", "Grant") {
			grantee := object{"Type": "CanonicalUser", "ID": g.Text("Grantee", "ID")}
			if uri := g.Text("Grantee", "URI"); uri != "" {
				grantee = object{"Type": "Group", "URI": uri}
			}
			grants = append(grants, object{"Grantee": grantee, "Permission": g.Text("Permission")})
		}
		return of.missing(grants, []any{ownerGrant()}), nil
	}
	v, err := of.fromXML(doc)
	if size := cmp.Or(h[minimumSizeHeader]...); err == nil && of.name == "lifecycle" && size != of.member(minimumSize).defaultValue {
		asObject(v)[minimumSize] = size
	}
	return v, err
}

func (s Store) getTiering(ctx context.Context, bucket string, of setting) (all []any, err error) {
	for r := of.request("GET", bucket); ; {
		doc, err := s.getXML(ctx, r)
		for _, e := range doc.All(of.root) {
			v, failed := of.item.fromXML(e)
			all, err = append(all, v), cmp.Or(err, failed)
		}
		next := doc.Text("NextContinuationToken")
		if err != nil || next == "" {
			return all, err
		}
		r.Query = "continuation-token=" + sigv4.EscapeQuery(next) + "&" + of.sub + "="
	}
}

// forEach calls fn concurrently, until the first error.
func forEach[T any](ctx context.Context, s Store, what string, items []T, fn func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readers)
	for i, item := range items {
		s.Progress(fmt.Sprintf("reading %s: %d of %d", what, i, len(items)))
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return fn(ctx, item)
		})
	}
	return group.Wait()
}
