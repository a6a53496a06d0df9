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

// leave removes nodes and zones, and retire removes drives.
func (h *handler) leave(w http.ResponseWriter, r *http.Request) {
	h.letLeave(w, r, status.RemovalTarget{Node: r.FormValue("node"), Zone: r.FormValue("zone")})
}

func (h *handler) retire(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("drive") == "" {
		http.Error(w, "drive must be the directory of a drive, see status", http.StatusBadRequest)
		return
	}
	h.letLeave(w, r, status.RemovalTarget{Node: r.FormValue("node"), Drive: r.FormValue("drive")})
}

func (h *handler) letLeave(w http.ResponseWriter, r *http.Request, who status.RemovalTarget) {
	leaving, err := strconv.ParseBool(r.FormValue("leaving"))
	lost, planned, force := r.FormValue("lost") == "true", r.FormValue("plan") == "true", r.FormValue("force") == "true"
	if who == (status.RemovalTarget{}) || who.Zone != "" && who.Node != "" || err != nil && !lost && !planned {
		http.Error(w, "node must be a node's name, or zone a zone's, and leaving true or false", http.StatusBadRequest)
		return
	}
	var plan status.RemovalPlan
	switch {
	case planned:
		plan, err = h.backend.PlanLeave(r.Context(), who)
	case lost:
		err = h.backend.GiveUp(r.Context(), who)
	default:
		plan, err = h.backend.Leave(r.Context(), who, leaving, force)
	}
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

// PlanLeave requests the effect of removing a drive, a node or a zone now.
func (c *Client) PlanLeave(ctx context.Context, who status.RemovalTarget) (status.RemovalPlan, error) {
	return c.letLeave(ctx, who, url.Values{"plan": {"true"}})
}

// Leave starts to remove a drive, a node or a zone, or cancels the removal.
func (c *Client) Leave(ctx context.Context, who status.RemovalTarget, leaving, force bool) (status.RemovalPlan, error) {
	return c.letLeave(ctx, who, url.Values{"leaving": {strconv.FormatBool(leaving)}, "force": {strconv.FormatBool(force)}})
}

// GiveUp gives up the data that existed only on a drive, node or zone that is being removed and is permanently lost.
func (c *Client) GiveUp(ctx context.Context, who status.RemovalTarget) error {
	_, err := c.letLeave(ctx, who, url.Values{"lost": {"true"}})
	return err
}

func (c *Client) letLeave(ctx context.Context, who status.RemovalTarget, q url.Values) (plan status.RemovalPlan, err error) {
	path := "/v1/cluster/leave?"
	if who.Drive != "" {
		path = "/v1/drives/retire?"
	}
	for k, v := range map[string]string{"node": who.Node, "zone": who.Zone, "drive": who.Drive} {
		if v != "" {
			q.Set(k, v)
		}
	}
	resp, err := c.call(ctx, http.MethodPost, path+q.Encode())
	if err != nil {
		return plan, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(&plan); err != nil {
		return plan, fmt.Errorf("plan from %s: %w", c.Base, err)
	}
	return plan, nil
}
