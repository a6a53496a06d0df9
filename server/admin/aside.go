package admin

import (
	"context"
	"net/http"
	"net/url"

	"cairn/storage/errs"
)

func (h *handler) freeAside(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("path") == "" {
		http.Error(w, "path must be a directory that was set aside, see status", http.StatusBadRequest)
		return
	}
	if err := h.backend.FreeAside(r.Context(), r.FormValue("node"), r.FormValue("path")); err != nil {
		codes{errs.NotFound: http.StatusNotFound, errs.Conflict: http.StatusConflict}.refuse(w, err)
	}
}

// FreeAside deletes a directory that a node has set aside.
func (c *Client) FreeAside(ctx context.Context, node, path string) error {
	resp, err := c.call(ctx, http.MethodPost, "/v1/aside/free?"+url.Values{"node": {node}, "path": {path}}.Encode())
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
