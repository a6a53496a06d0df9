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

// media assigns storage classes to media if the method is POST. GET only plans.
func (h *handler) media(w http.ResponseWriter, r *http.Request) {
	q := status.MediaRequest{Assign: r.FormValue("assign"), Lower: r.FormValue("lower") == "true", Plan: onlyPlans(r)}
	if q.Assign == "" && !q.Plan {
		http.Error(w, "assign must be a list of media, such as hdd,STANDARD=ssd", http.StatusBadRequest)
		return
	}
	plan, err := h.backend.AssignMedia(r.Context(), q)
	if err != nil {
		codes{errs.InvalidArgument: http.StatusBadRequest, errs.Conflict: http.StatusConflict}.refuse(w, err)
		return
	}
	h.answer(w, plan)
}

// AssignMedia requests the media of the storage classes, or plans or makes a change.
func (c *Client) AssignMedia(ctx context.Context, q status.MediaRequest) (plan status.MediaPlan, err error) {
	method := http.MethodPost
	if q.Plan || q.Assign == "" {
		method = http.MethodGet
	}
	resp, err := c.call(ctx, method, "/v1/media?"+url.Values{"assign": {q.Assign}, "lower": {strconv.FormatBool(q.Lower)}}.Encode())
	if err != nil {
		return plan, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(&plan); err != nil {
		return plan, fmt.Errorf("plan from %s: %w", c.Base, err)
	}
	return plan, nil
}
