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
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/errs"
)

// backupTrailer contains the backup.Answer as JSON. Without it, the rows are incomplete.
const backupTrailer = "X-Cairn-Backup"

// ReleaseAnswer is the response to /v1/backup/release.
type ReleaseAnswer struct {
	Released bool `json:"released"`
}

func (h *handler) handleBackup(mux *routing.Mux) {
	mux.HandleFunc("GET /v1/backup/metadata", h.backup)
	mux.HandleFunc("POST /v1/backup/release", h.release)
	mux.HandleFunc("POST /v1/backup/relink", h.relink)
}

func (h *handler) backup(w http.ResponseWriter, r *http.Request) {
	form := r.URL.Query()
	var from *backup.Pos
	if form.Get("system") != "true" {
		bucket, err := strconv.ParseUint(form.Get("bucket"), 10, 64)
		if err != nil {
			http.Error(w, "want system=true, or bucket=NUMBER and key=KEY where a range begins (0 and no key: the first one)", http.StatusBadRequest)
			return
		}
		from = &backup.Pos{Bucket: bucket, Key: []byte(form.Get("key"))}
	}
	begun := false
	ans, err := h.backend.BackupRows(r.Context(), from, slowly{w}, func() {
		begun = true
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Trailer", backupTrailer+", "+errorTrailer)
	})
	if err == nil {
		var text []byte
		if text, err = json.Marshal(ans); err == nil {
			w.Header().Set(backupTrailer, url.QueryEscape(string(text)))
			return
		}
	}
	if !begun {
		lookupCodes().refuse(w, err)
		return
	}
	w.Header().Set(errorTrailer, url.QueryEscape(errs.Message(err)))
}

// salvageCodes returns the statuses of the routes that follow a restore. Clients repeat a request after 503.
func salvageCodes() codes {
	c := lookupCodes()
	c[errs.InvalidState] = http.StatusConflict
	return c
}

func (h *handler) relink(w http.ResponseWriter, r *http.Request) {
	found, err := h.backend.Relink(r.Context())
	if err != nil {
		salvageCodes().refuse(w, err)
		return
	}
	h.answer(w, found)
}

func (h *handler) release(w http.ResponseWriter, r *http.Request) {
	release := h.backend.ReleaseUnnamed
	if r.URL.Query().Get("force") == "true" {
		release = h.backend.ForceReleaseUnnamed
	}
	released, err := release(r.Context())
	if err != nil {
		salvageCodes().refuse(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(ReleaseAnswer{released}); err != nil {
		h.cfg.Logger.Debug("response not sent", "error", err)
	}
}

var _ backup.Source = (*Client)(nil)

// Rows implements backup.Source.
func (c *Client) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (ans backup.Answer, err error) {
	form := url.Values{"system": {"true"}}
	if from != nil {
		form = url.Values{"bucket": {strconv.FormatUint(from.Bucket, 10)}, "key": {string(from.Key)}}
	}
	resp, err := c.call(ctx, http.MethodGet, "/v1/backup/metadata?"+form.Encode())
	if err != nil {
		return ans, err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return ans, fmt.Errorf("backup from %s: %w", c.Base, err)
	}
	if text := resp.Trailer.Get(errorTrailer); text != "" {
		if plain, err := url.QueryUnescape(text); err == nil {
			text = plain
		}
		return ans, &RefusedError{Status: resp.StatusCode, Text: text}
	}
	text, err := url.QueryUnescape(resp.Trailer.Get(backupTrailer))
	if err == nil {
		err = json.Unmarshal([]byte(text), &ans)
	}
	if err != nil {
		return ans, errs.Newf(errs.Unavailable, "backup", c.Base, "the response ended early")
	}
	return ans, nil
}

// ReleaseUnnamed stops keeping data that no restored metadata names. It returns false if no such data was kept.
func (c *Client) ReleaseUnnamed(ctx context.Context) (bool, error) {
	return c.release(ctx, "")
}

// ForceReleaseUnnamed is like ReleaseUnnamed, even if objects lack data.
func (c *Client) ForceReleaseUnnamed(ctx context.Context) (bool, error) {
	return c.release(ctx, "?force=true")
}

// Relink searches the drives for the data of restored objects, and returns the objects that still lack data.
func (c *Client) Relink(ctx context.Context) (found status.RelinkResult, err error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/backup/relink")
	if err != nil {
		return found, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, 16<<20)).Decode(&found); err != nil {
		return found, fmt.Errorf("relink at %s: %w", c.Base, err)
	}
	return found, nil
}

func (c *Client) release(ctx context.Context, query string) (bool, error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/backup/release"+query)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	var a ReleaseAnswer
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&a); err != nil {
		return false, fmt.Errorf("release at %s: %w", c.Base, err)
	}
	return a.Released, nil
}
