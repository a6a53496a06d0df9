package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"cairn/storage/errs"
)

// ReplaceAnswer is the response to /v1/drives/replace.
type ReplaceAnswer struct {
	Done string `json:"done"` // for people; with plan=true: what would be done
}

func (h *handler) replaceDrive(w http.ResponseWriter, r *http.Request) {
	force, bad1 := strconv.ParseBool(cmp.Or(r.FormValue("force"), "false"))
	plan, bad2 := strconv.ParseBool(cmp.Or(r.FormValue("plan"), "false"))
	if bad1 != nil || bad2 != nil || r.FormValue("path") == "" {
		http.Error(w, "path must be the directory of a drive, see status, and force and plan true or false", http.StatusBadRequest)
		return
	}
	var told string
	var err error
	if plan {
		told, err = h.backend.PlanReplace(r.Context(), r.FormValue("node"), r.FormValue("path"))
	} else {
		told, err = h.backend.ReplaceDrive(r.Context(), r.FormValue("node"), r.FormValue("path"), force)
	}
	if err != nil {
		codes{errs.NotFound: http.StatusNotFound, errs.Conflict: http.StatusConflict}.refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(ReplaceAnswer{told}); err != nil {
		h.cfg.Logger.Debug("response not sent", "error", err)
	}
}

// ReplaceDrive requests a new drive in the directory of a lost one and returns a description of what was done.
func (c *Client) ReplaceDrive(ctx context.Context, node, path string, force bool) (string, error) {
	return c.replaceDrive(ctx, url.Values{"node": {node}, "path": {path}, "force": {strconv.FormatBool(force)}})
}

// PlanReplace returns a description of what ReplaceDrive would do now.
func (c *Client) PlanReplace(ctx context.Context, node, path string) (string, error) {
	return c.replaceDrive(ctx, url.Values{"node": {node}, "path": {path}, "plan": {"true"}})
}

func (c *Client) replaceDrive(ctx context.Context, q url.Values) (string, error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/drives/replace?"+q.Encode())
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var a ReplaceAnswer
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&a); err != nil {
		return "", fmt.Errorf("replace at %s: %w", c.Base, err)
	}
	return a.Done, nil
}
