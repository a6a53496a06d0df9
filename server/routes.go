package server

import (
	"log/slog"
	"slices"

	"cairn/s3api"
	"cairn/s3api/awsjson"
	"cairn/s3api/credentials"
	"cairn/s3api/iamapi"
	"cairn/s3api/kmsapi"
	"cairn/s3api/minioapi"
	"cairn/s3api/query"
	"cairn/s3api/routing"
	"cairn/s3api/sts"
	"cairn/server/admin"
	"cairn/server/audit"
	"cairn/server/console"
	"cairn/server/core"
)

// Routes returns the table of all entry points for clients. Its rows are the ones by which the APIs dispatch requests.
func Routes() []routing.Route {
	queryAPI, jsonAPI := services(&core.Core{}, nil, false, nil)
	return slices.Concat(s3api.Routes(), queryAPI.Routes(), jsonAPI.Routes(), minioapi.New(minioapi.Config{}).Routes(),
		admin.Routes(AdminOperations()), admin.IdentityRoutes(), console.Routes())
}

// services returns the handlers of AWS's other services at the S3 address.
func services(c *core.Core, finder *credentials.Finder, minio bool, logger *slog.Logger) (*query.Handler, *awsjson.Handler) {
	queryAPI := query.New(query.Config{Logger: logger}, iamapi.Service(c.Identities),
		sts.Service(sts.Config{Credentials: finder, Roles: c.Identities, Directory: c.Directory, MinIO: minio, Logger: logger}))
	jsonAPI := awsjson.New(awsjson.Config{Logger: logger}, kmsapi.Service(c.Keys), audit.Service(c.Audit))
	return queryAPI, jsonAPI
}
