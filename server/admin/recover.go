package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"cairn/server/status"
	"cairn/storage/errs"
)

func (h *handler) recover(w http.ResponseWriter, r *http.Request) {
	var plan status.RecoverPlan
	var err error
	if r.FormValue("plan") == "true" {
		plan, err = h.backend.PlanRecover(r.Context())
	} else {
		plan, err = h.backend.Recover(r.Context(), strings.FieldsFunc(r.FormValue("lost"), func(c rune) bool { return c == ',' }))
	}
	if err != nil {
		codes{errs.Conflict: http.StatusConflict, errs.InvalidRequest: http.StatusBadRequest, errs.InvalidArgument: http.StatusBadRequest}.refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(plan); err != nil {
		h.cfg.Logger.Debug("response not sent", "error", err)
	}
}

// PlanRecover requests the list of metadata groups without a quorum.
func (c *Client) PlanRecover(ctx context.Context) (status.RecoverPlan, error) {
	return c.recover(ctx, url.Values{"plan": {"true"}})
}

// Recover makes these groups continue with their remaining replicas.
func (c *Client) Recover(ctx context.Context, lost []string) (status.RecoverPlan, error) {
	return c.recover(ctx, url.Values{"lost": {strings.Join(lost, ",")}})
}

func (c *Client) recover(ctx context.Context, q url.Values) (plan status.RecoverPlan, err error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/recover?"+q.Encode())
	if err != nil {
		return plan, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(&plan); err != nil {
		return plan, fmt.Errorf("plan from %s: %w", c.Base, err)
	}
	return plan, nil
}
