package s3api

import (
	"strings"

	"cairn/s3api/wire/s3err"
)

// refuseExtension rejects a read that uses an extension of MinIO that cairn does not have. Otherwise, the client would
// take a listing or the plain object for the response. It needs no authentication, because mc signs some of these
// requests in a way that S3 rejects.
func (q *request) refuseExtension() error {
	if q.mayChange() {
		return nil
	}
	if v := q.hdr("X-Minio-Extract"); strings.EqualFold(v, "true") {
		return s3err.New(s3err.NotImplemented, "Reading the members of zip archives (x-minio-extract) is not implemented: download the archive, or ranges of it.",
			s3err.Field{Name: "Header", Value: "x-minio-extract"})
	}
	if q.op.sub != "" {
		return nil
	}
	for i := range q.params {
		name, message := q.params[i].name, ""
		switch {
		case q.op.scope == object:
			if name == "lambdaArn" {
				message = "Transforming objects with a function (lambdaArn) is not implemented."
			}
		case name == "events":
			message = "Listening for events by S3 is not implemented: 'cairn events tail' shows them, and notifications of the bucket send them."
		case name == "replication-metrics", name == "replication-check", name == "replication-reset-status":
			message = "The query parameter " + name + " is not implemented: 'cairn replication status' shows the state of replication."
		case name == "minio-inventory", name == "qos", name == "qos-metrics":
			message = "The query parameter " + name + " is not implemented."
		}
		if message != "" {
			return s3err.New(s3err.NotImplemented, message, s3err.Field{Name: "ResourceType", Value: name})
		}
	}
	return nil
}
