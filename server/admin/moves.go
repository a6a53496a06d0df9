package admin

import (
	"context"
	"net/http"
	"strconv"

	"cairn/storage/errs"
)

func (h *handler) moves(w http.ResponseWriter, r *http.Request) {
	paused, err := strconv.ParseBool(r.FormValue("paused"))
	if err != nil {
		http.Error(w, "paused must be true or false", http.StatusBadRequest)
		return
	}
	if err := h.backend.PauseMoves(r.Context(), paused); err != nil {
		codes{errs.Conflict: http.StatusConflict}.refuse(w, err)
	}
}

// PauseMoves pauses or resumes data movement.
func (c *Client) PauseMoves(ctx context.Context, paused bool) error {
	resp, err := c.call(ctx, http.MethodPost, "/v1/cluster/moves?paused="+strconv.FormatBool(paused))
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
