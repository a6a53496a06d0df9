package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"

	"cairn/s3api/routing"
	"cairn/server/status"
	"cairn/storage/errs"
)

// AuditAnswer is the response to /v1/audit/records.
type AuditAnswer struct {
	Records []status.AuditRecord `json:"records"`           // newest first
	Missing []string             `json:"missing,omitempty"` // nodes that could not be queried, and why
}

func (h *handler) handleAudit(mux *routing.Mux) {
	with := func(fn func(http.ResponseWriter, *http.Request) (any, error)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			out, err := fn(w, r)
			if err != nil {
				lookupCodes().refuse(w, err)
				return
			}
			if out != nil {
				h.answer(w, out)
			}
		}
	}
	mux.HandleFunc("GET /v1/audit", with(func(_ http.ResponseWriter, r *http.Request) (any, error) {
		return h.backend.AuditStatus(r.Context())
	}))
	mux.HandleFunc("PUT /v1/audit", with(func(w http.ResponseWriter, r *http.Request) (any, error) {
		var t status.Trail
		if !readJSON(w, r, "the trail", &t) {
			return nil, nil
		}
		return struct{}{}, h.backend.SetTrail(r.Context(), t)
	}))
	mux.HandleFunc("DELETE /v1/audit", with(func(_ http.ResponseWriter, r *http.Request) (any, error) {
		return struct{}{}, h.backend.EndTrail(r.Context())
	}))
	mux.HandleFunc("POST /v1/audit/records", with(func(w http.ResponseWriter, r *http.Request) (any, error) {
		var q status.AuditQuery
		if !readJSON(w, r, "the query", &q) {
			return nil, nil
		}
		return h.backend.FindRecords(r.Context(), &q)
	}))
}

// readJSON reads a request body. If it cannot read the body, it sends an error response and returns false.
func readJSON(w http.ResponseWriter, r *http.Request, what string, into any) (ok bool) {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		http.Error(w, what+": "+errs.Message(err), http.StatusBadRequest)
		return false
	}
	return true
}

// ---- the client ----

// AuditStatus requests the settings of the audit trail and its progress.
func (c *Client) AuditStatus(ctx context.Context) (out status.Audit, err error) {
	return out, c.askJSON(ctx, http.MethodGet, "/v1/audit", nil, &out)
}

// SetTrail enables or changes the audit trail.
func (c *Client) SetTrail(ctx context.Context, t *status.Trail) error {
	b, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return c.askJSON(ctx, http.MethodPut, "/v1/audit", bytes.NewReader(b), nil)
}

// EndTrail disables the audit trail.
func (c *Client) EndTrail(ctx context.Context) error {
	return c.askJSON(ctx, http.MethodDelete, "/v1/audit", nil, nil)
}

// FindRecords requests audit records.
func (c *Client) FindRecords(ctx context.Context, q *status.AuditQuery) (out AuditAnswer, err error) {
	b, err := json.Marshal(q)
	if err != nil {
		return out, err
	}
	return out, c.askJSON(ctx, http.MethodPost, "/v1/audit/records", bytes.NewReader(b), &out)
}
