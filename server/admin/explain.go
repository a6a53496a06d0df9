package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"cairn/server/status"
)

// ExplainQuery asks about a request that this node denied, or about the permissions of a principal.
type ExplainQuery struct {
	Request string // its ID; the other fields are empty then

	As       string   // user, account or ARN; "anonymous" means no credentials
	Action   string   // s3:GetObject
	Resource string   // bucket, bucket/key or ARN
	Context  []string // condition keys of the request: aws:SourceIp=10.0.0.1
}

func (h *handler) explain(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	out, err := h.backend.Explain(r.Context(), ExplainQuery{Request: q.Get("request"), As: q.Get("as"), Action: q.Get("action"), Resource: q.Get("resource"), Context: q["context"]})
	if err != nil {
		lookupCodes().refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(out); err != nil {
		h.cfg.Logger.Debug("explanation not sent", "error", err)
	}
}

// Explain requests the reason why a principal is or is not allowed to do something, or why a request was denied.
func (c *Client) Explain(ctx context.Context, q ExplainQuery) (out status.Explanation, err error) {
	v := url.Values{}
	for name, value := range map[string]string{"request": q.Request, "as": q.As, "action": q.Action, "resource": q.Resource} {
		if value != "" {
			v.Set(name, value)
		}
	}
	v["context"] = q.Context
	err = c.askJSON(ctx, http.MethodGet, "/v1/auth/explain?"+v.Encode(), nil, &out)
	return out, err
}
