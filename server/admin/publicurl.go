package admin

import "cairn/storage/base/errs"

// Operations on the public URL.
var (
	GetPublicURL = Endpoint[None, PublicURL]{
		pattern: "GET /v1/public-url", action: "cairn:GetStatus",
		doc: "`cairn public-url --json`.",
	}
	SetPublicURL = Endpoint[*PublicURL, PublicURL]{
		pattern: "PUT /v1/public-url", action: "cairn:ChangePublicURL", request: plainJSONBody[PublicURL]("the URL"),
		errors: statuses{errs.InvalidArgument: 400},
		doc:    "`cairn public-url URL`, with the field `url`. An empty one removes it.",
	}
)

// PublicURL is the URL at which clients reach S3, such as that of a load balancer.
type PublicURL struct {
	URL string `json:"url"` // empty: the store has none
}
