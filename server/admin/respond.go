package admin

import (
	"encoding/json"
	"errors"
	"net/http"

	"cairn/storage/errs"
)

// codes maps the kinds of errors that a route expects to HTTP statuses. All other errors get 503, after which clients
// try again.
type codes map[errs.Kind]int

// lookupCodes returns the statuses of routes that look something up.
func lookupCodes() codes {
	return codes{errs.NoSuchBucket: http.StatusNotFound, errs.NotFound: http.StatusNotFound, errs.InvalidArgument: http.StatusBadRequest}
}

// eventCodes returns the statuses of routes for events and alarms. InvalidRequest means that a target has failed.
func eventCodes() codes {
	c := lookupCodes()
	c[errs.Conflict], c[errs.InvalidRequest], c[errs.EntityTooLarge] = http.StatusConflict, http.StatusBadGateway, http.StatusBadRequest
	return c
}

// userCodes returns the statuses of routes for users and keys.
func userCodes() codes {
	c := lookupCodes()
	c[errs.AccessDenied], c[errs.InvalidState], c[errs.NotImplemented] = http.StatusForbidden, http.StatusConflict, http.StatusNotImplemented
	return c
}

// refuse responds with an error that occurred before the first byte of the response.
func (c codes) refuse(w http.ResponseWriter, err error) {
	code, ok := c[errs.KindOf(err)]
	var rules *RulesError
	switch {
	case errors.As(err, &rules):
		code = http.StatusBadRequest
	case !ok:
		code = http.StatusServiceUnavailable
	}
	http.Error(w, errs.Message(err), code)
}

// answer sends v as JSON.
func (h *handler) answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		h.cfg.Logger.Debug("response not sent", "error", err)
	}
}

// jsonRoutes returns a function that creates handlers. Each one responds with the result of fn as JSON.
func (h *handler) jsonRoutes(c codes) func(fn func(*http.Request) (any, error)) http.HandlerFunc {
	return func(fn func(*http.Request) (any, error)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			out, err := fn(r)
			if err != nil {
				c.refuse(w, err)
				return
			}
			h.answer(w, out)
		}
	}
}
