package s3api

import (
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/notification"
	"cairn/s3api/s3err"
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

// MinIO names an event target arn:minio:sqs:REGION:NAME:KIND. cairn stores that as arn:aws:sqs:REGION:minio-KIND:NAME,
// which every release understands, and returns the original form, because mc finds a rule by its ARN.
const (
	minioQueue   = "arn:minio:sqs:"
	minioAccount = "minio-"
)

// storedARN returns the ARN under which a client's ARN of an event target is stored.
func (q *request) storedARN(arn string) string {
	rest, is := strings.CutPrefix(arn, minioQueue)
	if part := strings.Split(rest, ":"); is && len(part) == 3 && q.h.cfg.MinIO != nil {
		return "arn:aws:sqs:" + part[0] + ":" + minioAccount + part[2] + ":" + part[1]
	}
	return arn
}

// shownARNs reverses storedARN in a copy of a configuration.
func (q *request) shownARNs(cfg *metapb.NotificationConfig) *metapb.NotificationConfig {
	if q.h.cfg.MinIO == nil {
		return cfg
	}
	cfg = cfg.CloneVT()
	for _, rule := range cfg.GetRules() {
		arn, _ := notification.ParseARN(rule.Arn)
		if kind, is := strings.CutPrefix(arn.Account, minioAccount); is && arn.Kind == metapb.NotificationRule_KIND_QUEUE {
			rule.Arn = minioQueue + arn.Region + ":" + arn.Name + ":" + kind
		}
	}
	return cfg
}
