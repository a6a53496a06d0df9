package console

import (
	"cmp"
	"context"
	"net/http"

	"cairn/s3api/auth/iam"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
)

// Routes returns the table of the console and of share links. The rows have no actions, because the handlers act
// through the routes of the other APIs.
func Routes() []routing.Route {
	var (
		passed    = routing.Body{Format: routing.Stream} // the other API's row has the limits
		signIn    = routing.Body{Format: routing.JSON, BytesMax: signInBytesMax, ItemsMax: 100}
		questions = routing.Body{Format: routing.JSON, BytesMax: queryBytesMax, ItemsMax: 10 * queriesMax}
		chosen    = routing.Body{Format: routing.Opaque, BytesMax: chosenBytesMax}
		walks     = routing.Pool{Of: "searches and other folder operations", Max: 16} // six for one user
		visits    = routing.Pool{Of: "visits of share links", Max: 1024}              // separate, so that visitors cannot keep users from signing in
	)
	routes := []routing.Route{
		{Pattern: "/", Access: routing.Public},
		{Pattern: "POST /api/session", Access: routing.Public, Body: signIn},
		{Pattern: "GET /api/session", Access: routing.Public},
		{Pattern: "DELETE /api/session", Access: routing.Public},
		{Pattern: "POST /api/login", Access: routing.Public, Body: signIn},
		{Pattern: "GET /api/login", Access: routing.Public},
		{Pattern: "/api/s3", Access: routing.SignedIn, Body: passed, NoPage: true},
		{Pattern: "POST /api/iam", Access: routing.SignedIn, Body: query.Body()},
		{Pattern: "/api/admin/", Access: routing.SignedIn, Body: passed, NoPage: true},
		{Pattern: "GET /api/object", Access: routing.SignedIn},
		{Pattern: "PUT /api/object", Access: routing.SignedIn},
		{Pattern: "POST /api/copy", Access: routing.SignedIn},
		{Pattern: "GET /api/access", Access: routing.SignedIn},
		{Pattern: "POST /api/allowed", Access: routing.SignedIn, Body: questions},
		{Pattern: "GET /api/policy", Access: routing.SignedIn},
		{Pattern: "POST /api/policy", Access: routing.SignedIn},
		{Pattern: "GET /api/file", Access: routing.SignedIn, NoPage: true},
		{Pattern: "GET /api/zip", Access: routing.SignedIn, NoPage: true},
		{Pattern: "POST /api/zip", Access: routing.SignedIn, Body: chosen},
		{Pattern: "POST /api/share", Access: routing.SignedIn},
		{Pattern: "GET /api/search", Access: routing.SignedIn, Pool: walks},
		{Pattern: "GET /api/usage", Access: routing.SignedIn, Pool: walks},
		{Pattern: "POST /api/empty", Access: routing.SignedIn, Pool: walks},
		{Pattern: "GET /api/links", Access: routing.SignedIn},
		{Pattern: "POST /api/links", Access: routing.SignedIn},
		{Pattern: "DELETE /api/links/{id}", Access: routing.SignedIn},
		{Pattern: "GET /link/{token}", Access: routing.Public, Pool: visits},
	}
	for i := range routes {
		r := &routes[i]
		r.API, r.Pool = routing.Console, cmp.Or(r.Pool, routing.Requests())
		if r.Body.Format == routing.None {
			r.Body = routing.SmallJSON()
		}
	}
	return routes
}

// personKey is the key of the *Person in the context of a request.
type personKey struct{}

// authorize finds the user of a request, or responds with 401. Then the page lets the user sign in and sends the
// request again.
func (c *console) authorize(w http.ResponseWriter, r *http.Request, route *routing.Route) (*http.Request, routing.Caller) {
	if route.Access == routing.Public {
		return r, routing.Caller{User: iam.Network(r.RemoteAddr)}
	}
	p, err := c.find(r)
	if p.StatusOnly && (r.Method != http.MethodGet || r.URL.EscapedPath() != "/api/admin/v1/status") {
		err = NoMajority()
	}
	if err != nil {
		fail(w, err)
		return nil, routing.Caller{}
	}
	return r.WithContext(context.WithValue(r.Context(), personKey{}, &p)), p.quotaKey()
}

func (p *Person) quotaKey() routing.Caller {
	return routing.Caller{Account: p.Account, User: cmp.Or(p.FairShareUser, p.ARN, p.Name)}
}

// withPerson passes the user to the handler of a route that is not public.
func (c *console) withPerson(next func(http.ResponseWriter, *http.Request, *Person)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { next(w, r, r.Context().Value(personKey{}).(*Person)) }
}
