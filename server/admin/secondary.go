package admin

import (
	"context"
	"net/http"
	"net/url"

	"cairn/storage/base/errs"
)

// A change that takes access away is not safe from a failover until the secondary has it. So a client can ask any
// Endpoint or Command to send the store's users and settings there before it responds. Earlier releases ignore that.
const (
	awaitHeader  = "X-Cairn-Await-Secondary"
	unsentHeader = "X-Cairn-Unsent" // why they may not have arrived, escaped like a query
)

// AwaitSecondary changes nothing. It is for clients that have used another API.
var AwaitSecondary = Command[None]{
	pattern: "POST /v1/secondary/await", action: "cairn:GetStatus",
	doc: "Does nothing. Like every change, it waits for the secondary if the request has the header `" + awaitHeader + ": true`. " +
		"The response then has `" + unsentHeader + "` if the users and settings may not have arrived.",
}

// sendSettings returns why the secondary may lack the present users and settings, or "".
type sendSettings func(context.Context) (why string, err error)

type sendSettingsKey struct{}

// withAwait records in a request's context that its client waits for the secondary.
func withAwait(r *http.Request, send sendSettings) *http.Request {
	if send == nil || r.Method == http.MethodGet || r.Header.Get(awaitHeader) != "true" {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), sendSettingsKey{}, send))
}

// awaitSecondary follows a successful change. It cannot fail the request, because the change has been made.
func awaitSecondary(ctx context.Context, w http.ResponseWriter) {
	send, asked := ctx.Value(sendSettingsKey{}).(sendSettings)
	if !asked {
		return
	}
	why, err := send(ctx)
	if err != nil {
		why = "cairn cannot check that now: " + errs.Message(err)
	}
	if why != "" {
		w.Header().Set(unsentHeader, url.QueryEscape(why))
	}
}

// noteUnsent records the result of a request in Client.Unsent.
func (c *Client) noteUnsent(response http.Header) {
	if why, err := url.QueryUnescape(response.Get(unsentHeader)); c.Unsent != nil && why != "" && err == nil {
		*c.Unsent = why
	}
}
