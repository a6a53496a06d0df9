package admin

import (
	"cmp"
	"errors"
	"maps"
	"net/http"

	"cairn/storage/base/errs"
)

// statuses maps the kinds of errors that an operation expects to HTTP statuses. All other errors get 503, after which
// clients try again.
type statuses map[errs.Kind]int

// The statuses that several operations share. 502 means that an event target or another site has failed.
var (
	lookupErrors   = statuses{errs.NoSuchBucket: 404, errs.NotFound: 404, errs.InvalidArgument: 400}
	eventErrors    = lookupErrors.with(statuses{errs.Conflict: 409, errs.InvalidRequest: 502, errs.EntityTooLarge: 400})
	userErrors     = lookupErrors.with(statuses{errs.AccessDenied: 403, errs.InvalidState: 409, errs.NotImplemented: 501})
	siteErrors     = userErrors.with(statuses{errs.InvalidRequest: 502, errs.EntityTooLarge: 400})
	salvageErrors  = lookupErrors.with(statuses{errs.InvalidState: 409})
	topologyErrors = statuses{errs.NotFound: 404, errs.Conflict: 409, errs.InvalidArgument: 400, errs.InvalidRequest: 400}
)

func (s statuses) with(more statuses) statuses {
	s = maps.Clone(s)
	maps.Copy(s, more)
	return s
}

func (s statuses) refuse(w http.ResponseWriter, err error) {
	code := cmp.Or(s[errs.KindOf(err)], http.StatusServiceUnavailable)
	if _, ok := errors.AsType[*RulesError](err); ok {
		code = http.StatusBadRequest
	}
	http.Error(w, errs.Message(err), code)
}
