// Package routing describes the entry points of a server, and enforces their limits.
//
// Each API keeps its rows next to its handlers and dispatches only by them. server.Routes joins the rows into one
// table, from which test/testkit/routes generates its requests and the table in docs/reference/limits.md.
//
// A document is counted twice against a Budget: its bytes while they arrive, and its decoded form before a decoder
// sees it. The second can be a hundred times the first.
package routing

// API is a group of routes with the same address, authentication and form of errors.
type API string

// The APIs of a server.
const (
	S3      API = "S3"
	Sites   API = "site calls"
	Query   API = "IAM and STS"
	AWSJSON API = "KMS and CloudTrail"
	MinIO   API = "MinIO's admin API"
	Website API = "websites"
	Admin   API = "admin API"
	Console API = "console"
)

// Access says which callers a route serves.
type Access uint8

// The kinds of access. The zero value is the strictest.
const (
	ByPolicy Access = iota // callers who are allowed the route's action on its resource
	SignedIn               // all callers with credentials; whatever the handler does for them is authorized separately
	Public                 // all callers; the handler checks any password or token itself
)

// Resource is the kind of resource on which a route's action is authorized.
type Resource uint8

// The kinds of resources.
const (
	Store   Resource = iota // belongs to the root account
	Account                 // the caller's account, or something in it
	Bucket                  // in the admin API: the store, if the request names no bucket
	Object
)

// Route is one row of the table of entry points.
type Route struct {
	API     API
	Pattern string            // "METHOD /path/{name}?query"; without a method, it matches all
	Header  map[string]string // headers that also select the route
	Service string            // in the scope of a signature; "": s3

	Access   Access
	Action   string // as in policies; "" if it depends on the request
	Resource Resource
	Audit    string // event name of its audit records; "" if it has no fixed one

	Body Body
	Pool Pool // only for a Mux
	// NoPage exempts a GET from waiting for a page in a Mux. It is for routes that read few rows, or run for long.
	NoPage bool
}

// Pool limits the requests that a node serves at the same time. Routes with equal pools share the slots. An account
// gets at most half of them, and a user about a third.
type Pool struct {
	Of  string // for messages: "searches"
	Max int64
}
