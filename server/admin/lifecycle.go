package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"cairn/server/status"
)

func (h *handler) lifecycle(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	if err := enc.Encode(h.backend.LifecycleStatus(r.Context())); err != nil {
		h.cfg.Logger.Debug("lifecycle status not sent", "error", err)
	}
}

// Lifecycle requests the status of the lifecycle workers of all nodes.
func (c *Client) Lifecycle(ctx context.Context) (out []status.Lifecycle, err error) {
	resp, err := c.call(ctx, http.MethodGet, "/v1/lifecycle")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(&out); err != nil {
		return nil, fmt.Errorf("lifecycle status from %s: %w", c.Base, err)
	}
	return out, nil
}
