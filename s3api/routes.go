package s3api

import (
	"net/http"
	"strings"

	"cairn/proto/sitepb"
	"cairn/s3api/wire/routing"
)

// Routes returns the rows of S3, the calls of other sites, and websites.
func Routes() (routes []routing.Route) {
	for _, op := range append(operations(), controlOperations()...) {
		if op.handle != nil && op.name != opReplicate && op.variant != "old" { // old names have the same requests as new ones
			routes = append(routes, op.route())
		}
	}
	routes = append(routes, routing.Route{API: routing.Sites, Pattern: "GET /?replica=" + sitepb.CallHello, Access: routing.SignedIn})
	for _, c := range siteCalls() {
		r := (&operation{action: c.action, method: http.MethodPost, scope: c.scope, sub: "replica=" + c.name, body: c.body}).route()
		if r.API = routing.Sites; c.scope == service {
			r.Resource = routing.Store
		}
		if c.name == sitepb.CallHomes { // it ignores the buckets to which the caller may not replicate
			r.Access = routing.SignedIn
		}
		routes = append(routes, r)
	}
	get, head := websiteOperations()
	for _, op := range []operation{get, head} {
		routes = append(routes, routing.Route{API: routing.Website, Pattern: op.method + " /{key}", Action: op.action, Resource: routing.Object})
	}
	return append(routes, routing.Route{API: routing.MinIO, Pattern: "GET " + healthPath + "{check}", Access: routing.Public})
}

// route returns the row of an operation. It is the reverse of (*request).parse.
func (op *operation) route() routing.Route {
	r := routing.Route{API: routing.S3, Action: op.action, Resource: routing.Account, Audit: op.name, Body: op.limits()}
	path, params := "/", op.sub
	switch op.scope {
	case bucket:
		path, r.Resource = "/{bucket}", routing.Bucket
	case object:
		path, r.Resource = "/{bucket}/{key}", routing.Object
	case control:
		path, params, r.Header = controlPath+op.sub, "", map[string]string{accountHeader: "{account}"}
		if op.sub == "tags" {
			path, r.Resource = path+"/{arn}", routing.Bucket
		}
	}
	if op.sub == "uploadId" {
		params += "={upload}"
	}
	if op.sub == "annotation" && op.name != "ListObjectAnnotations" {
		params += "&annotationName={id}"
	}
	switch op.variant {
	case "copy":
		r.Header = map[string]string{"X-Amz-Copy-Source": "{bucket}/{key}"}
	case "2":
		params, r.Audit = "list-type=2", "ListObjects"
	case "id", "part":
		params += "&" + op.variant + "={" + op.variant + "}"
	}
	if op.action == "" {
		r.Access, r.Audit = routing.Public, ""
	}
	r.Pattern = op.method + " " + strings.TrimSuffix(path+"?"+params, "?")
	return r
}
