package livetrace

import (
	"slices"
	"strings"

	"cairn/s3api"
	"cairn/s3api/wire/routing"
	"cairn/server/config"
	"cairn/storage/base/errs"
)

// CheckAction rejects a filter for an operation that does not exist, because its empty trace would suggest that no
// client sends such requests.
func CheckAction(action string, routes []routing.Route) error {
	service, name, qualified := strings.Cut(action, ":")
	if !qualified {
		name = action
	}
	var known []string
	if !qualified || strings.EqualFold(service, "s3") {
		known = s3api.OperationNames()
	}
	for _, r := range routes {
		// The rows of MinIO's API do not name the service of their calls.
		if r.API == routing.MinIO || r.Service != "" && (!qualified || strings.EqualFold(service, r.Service)) {
			known = append(known, r.Audit)
		}
	}
	if action == "" || name != "" && slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, name) }) {
		return nil
	}
	return errs.Newf(errs.InvalidArgument, "", "", "there is no operation %q%s: specify its name in the API, such as ListObjectsV2, not an action of a policy",
		errs.Clip(action), config.Suggest(errs.Clip(name), known))
}
