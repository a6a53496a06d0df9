package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"cairn/storage/errs"
)

// SplitAnswer is the response to /v1/ranges/split.
type SplitAnswer struct {
	Group uint64 `json:"group"` // of the new range
}

func (h *handler) split(w http.ResponseWriter, r *http.Request) {
	group, err := strconv.ParseUint(r.FormValue("group"), 10, 64)
	if err != nil {
		http.Error(w, "group must be the number of a range, see status", http.StatusBadRequest)
		return
	}
	child, err := h.backend.SplitRange(r.Context(), group)
	if err != nil {
		codes{errs.InvalidArgument: http.StatusBadRequest, errs.NotLeader: http.StatusConflict, errs.Conflict: http.StatusConflict}.refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(SplitAnswer{child}); err != nil {
		h.cfg.Logger.Debug("response not sent", "error", err)
	}
}

// Split splits a range that the called process leads, and returns the group of the new range.
func (c *Client) Split(ctx context.Context, group uint64) (uint64, error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/ranges/split?group="+strconv.FormatUint(group, 10))
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	var a SplitAnswer
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&a); err != nil || a.Group == 0 {
		return 0, fmt.Errorf("split at %s: %w", c.Base, cmp.Or(err, errors.New("the response names no range")))
	}
	return a.Group, nil
}
