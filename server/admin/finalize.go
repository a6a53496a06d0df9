package admin

import (
	"context"
	"encoding/json"
	"net/http"

	"cairn/storage/errs"
)

// FinalizeAnswer is the response to /v1/cluster/finalize.
type FinalizeAnswer struct {
	Format uint32 `json:"format"` // the store's format now
}

func (h *handler) finalize(w http.ResponseWriter, r *http.Request) {
	format, err := h.backend.Finalize(r.Context())
	if err != nil {
		codes{errs.Conflict: http.StatusConflict}.refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(FinalizeAnswer{Format: format})
}

// Finalize raises the store's format to the newest one that all nodes know.
func (c *Client) Finalize(ctx context.Context) (format uint32, err error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/cluster/finalize")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	var a FinalizeAnswer
	err = json.NewDecoder(resp.Body).Decode(&a)
	return a.Format, err
}
