package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"cairn/s3api/routing"
	"cairn/server/status"
	"cairn/storage/errs"
)

func (h *handler) handleZones(mux *routing.Mux) {
	mux.HandleFunc("GET /v1/cluster/zone", h.nodeZone)
	mux.HandleFunc("POST /v1/cluster/zone", h.nodeZone)
	mux.HandleFunc("GET /v1/drives/zone", h.driveZone)
	mux.HandleFunc("POST /v1/drives/zone", h.driveZone)
}

func (h *handler) nodeZone(w http.ResponseWriter, r *http.Request) {
	h.setZone(w, r, status.ZoneChange{Node: r.FormValue("node")})
}

func (h *handler) driveZone(w http.ResponseWriter, r *http.Request) {
	h.setZone(w, r, status.ZoneChange{Drive: r.FormValue("drive")})
}

func (h *handler) setZone(w http.ResponseWriter, r *http.Request, change status.ZoneChange) {
	change.Zone, change.Lower = r.FormValue("zone"), r.FormValue("lower") == "true"
	change.Plan = onlyPlans(r)
	plan, err := h.backend.SetZone(r.Context(), change)
	if err != nil {
		codes{
			errs.NotFound: http.StatusNotFound, errs.Conflict: http.StatusConflict,
			errs.InvalidArgument: http.StatusBadRequest, errs.InvalidRequest: http.StatusBadRequest,
		}.refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(plan); err != nil {
		h.cfg.Logger.Debug("response not sent", "error", err)
	}
}

// SetZone changes the zone of a node or drive, or only plans that.
func (c *Client) SetZone(ctx context.Context, change status.ZoneChange) (plan status.ZonePlan, err error) {
	method, path := http.MethodPost, "/v1/cluster/zone?"
	q := url.Values{"zone": {change.Zone}, "lower": {strconv.FormatBool(change.Lower)}}
	if change.Drive != "" {
		path = "/v1/drives/zone?"
		q.Set("drive", change.Drive)
	} else {
		q.Set("node", change.Node)
	}
	if change.Plan {
		method = http.MethodGet
	}
	resp, err := c.call(ctx, method, path+q.Encode())
	if err != nil {
		return plan, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(&plan); err != nil {
		return plan, fmt.Errorf("plan from %s: %w", c.Base, err)
	}
	return plan, nil
}
