package server

import (
	"log/slog"
	"slices"

	"cairn/s3api"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iamapi"
	"cairn/s3api/auth/sts"
	"cairn/s3api/kms/kmsapi"
	"cairn/s3api/minio/minioapi"
	"cairn/s3api/wire/awsjson"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/server/admin"
	"cairn/server/console"
	"cairn/server/core"
	"cairn/server/monitoring/audit"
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
		sts.Service(sts.Config{Credentials: finder, Roles: c.Roles(), Directory: c.Directory, MinIO: minio, Logger: logger}))
	jsonAPI := awsjson.New(awsjson.Config{Logger: logger}, kmsapi.Service(c.Keys), audit.Service(c.Audit))
	return queryAPI, jsonAPI
}
