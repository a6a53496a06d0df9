package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"cairn/server/status"
	"cairn/storage/errs"
)

// protect changes a level if the method is POST. GET only plans.
func (h *handler) protect(w http.ResponseWriter, r *http.Request) {
	q := status.ProtectRequest{Level: r.FormValue("level"), Class: r.FormValue("class"), Lower: r.FormValue("lower") == "true"}
	q.Plan = onlyPlans(r)
	if q.Level == "" && !q.Plan {
		http.Error(w, "level must be a protection level, such as auto", http.StatusBadRequest)
		return
	}
	plan, err := h.backend.Protect(r.Context(), q)
	if err != nil {
		codes{errs.InvalidArgument: http.StatusBadRequest, errs.Conflict: http.StatusConflict}.refuse(w, err)
		return
	}
	h.answer(w, plan)
}

// Protect requests the protection levels, or plans or makes a change of one.
func (c *Client) Protect(ctx context.Context, q status.ProtectRequest) (plan status.ProtectPlan, err error) {
	method := http.MethodPost
	if q.Plan || q.Level == "" {
		method = http.MethodGet
	}
	resp, err := c.call(ctx, method, "/v1/protection?"+url.Values{"level": {q.Level}, "class": {q.Class}, "lower": {strconv.FormatBool(q.Lower)}}.Encode())
	if err != nil {
		return plan, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(&plan); err != nil {
		return plan, fmt.Errorf("plan from %s: %w", c.Base, err)
	}
	return plan, nil
}

// onlyPlans reports whether a request must change nothing. Any value of plan except "false" counts, so that a typing
// error does no harm.
func onlyPlans(r *http.Request) bool {
	return r.Method != http.MethodPost || r.FormValue("plan") != "false" && r.Form.Has("plan")
}
