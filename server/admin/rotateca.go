package admin

import (
	"context"
	"net/http"

	"cairn/storage/errs"
)

func (h *handler) rotateCA(w http.ResponseWriter, r *http.Request) {
	if err := h.backend.RotateAuthority(r.Context()); err != nil {
		codes{errs.InvalidRequest: http.StatusBadRequest, errs.Conflict: http.StatusConflict}.refuse(w, err)
	}
}

// RotateCA starts to replace the cluster CA.
func (c *Client) RotateCA(ctx context.Context) error {
	resp, err := c.call(ctx, http.MethodPost, "/v1/cluster/rotate-ca")
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
