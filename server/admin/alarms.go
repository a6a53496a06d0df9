package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"cairn/s3api/routing"
	"cairn/server/status"
	"cairn/storage/errs"
)

// Silence is the body of /v1/alarms/silence.
type Silence struct {
	Hours float64 `json:"hours"` // 0 ends a silence
}

const trafficSpanMax = 24 * time.Hour

func (h *handler) handleAlarms(mux *routing.Mux) {
	with := h.jsonRoutes(eventCodes())
	mux.HandleFunc("GET /v1/alarms", with(func(r *http.Request) (any, error) { return h.backend.Alarms(r.Context()) }))
	mux.HandleFunc("PUT /v1/alarms", with(func(r *http.Request) (any, error) {
		var in status.Alarms
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			return nil, errs.Wrap(errs.InvalidArgument, "alarms", "the settings", err)
		}
		return struct{}{}, h.backend.ConfigureAlarms(r.Context(), in)
	}))
	mux.HandleFunc("POST /v1/alarms/acknowledge", with(func(r *http.Request) (any, error) {
		return struct{}{}, h.backend.AcknowledgeAlarm(r.Context(), r.URL.Query().Get("id"), nameOf(r))
	}))
	mux.HandleFunc("POST /v1/alarms/silence", with(func(r *http.Request) (any, error) {
		var in Silence
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil || in.Hours < 0 || in.Hours > 1e5 {
			return nil, errs.New(errs.InvalidArgument, "alarms", "the body", `want JSON like {"hours": 24}`)
		}
		return struct{}{}, h.backend.SilenceAlarm(r.Context(), r.URL.Query().Get("id"), time.Duration(in.Hours*float64(time.Hour)))
	}))
	mux.HandleFunc("GET /v1/traffic", h.traffic)
}

func (h *handler) traffic(w http.ResponseWriter, r *http.Request) {
	span := time.Hour
	if text := r.URL.Query().Get("span"); text != "" {
		var err error
		if span, err = time.ParseDuration(text); err != nil || span < time.Minute || span > trafficSpanMax {
			http.Error(w, "span is "+strconv.Quote(text)+": want a duration from 1m to 24h", http.StatusBadRequest)
			return
		}
	}
	h.answer(w, h.backend.Traffic(r.Context(), span))
}

// ---- the client ----

// Alarms requests all alarms.
func (c *Client) Alarms(ctx context.Context) (a status.Alarms, err error) {
	return a, c.askJSON(ctx, http.MethodGet, "/v1/alarms", nil, &a)
}

// ConfigureAlarms chooses who is notified.
func (c *Client) ConfigureAlarms(ctx context.Context, a status.Alarms) error {
	b, err := json.Marshal(a)
	if err != nil {
		return err
	}
	return c.askJSON(ctx, http.MethodPut, "/v1/alarms", bytes.NewReader(b), nil)
}

// AcknowledgeAlarm records that the caller takes responsibility for an alarm.
func (c *Client) AcknowledgeAlarm(ctx context.Context, id string) error {
	return c.askJSON(ctx, http.MethodPost, "/v1/alarms/acknowledge?"+url.Values{"id": {id}}.Encode(), nil, nil)
}

// SilenceAlarm suppresses notifications about an alarm for a time. 0 ends the silence.
func (c *Client) SilenceAlarm(ctx context.Context, id string, lasts time.Duration) error {
	b, err := json.Marshal(Silence{Hours: lasts.Hours()})
	if err != nil {
		return err
	}
	return c.askJSON(ctx, http.MethodPost, "/v1/alarms/silence?"+url.Values{"id": {id}}.Encode(), bytes.NewReader(b), nil)
}
