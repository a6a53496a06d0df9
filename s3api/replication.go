package s3api

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/auth/ruleauth"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
)

// RemoteSites gives PutBucketReplication access to the sites that rules can name. Its methods are called concurrently.
type RemoteSites interface {
	// Names returns the names of the registered sites.
	Names(ctx context.Context) ([]string, error)
	// Owner returns the ID of the account whose policies decide who is allowed to use a site.
	Owner() string
	// CheckRules contacts the destinations of a configuration that a bucket is about to get. InvalidArgument, with the
	// reason as its detail: one of them would not work.
	CheckRules(ctx context.Context, bucket string, cfg *metapb.ReplicationConfig) error
}

func putBucketReplication(q *request) (*response, error) {
	ctx, sites := q.r.Context(), q.h.cfg.RemoteSites
	if sites == nil {
		return nil, s3err.New(s3err.NotImplemented, "PutBucketReplication is not implemented.")
	}
	doc, err := q.readXML()
	if err != nil {
		return nil, err
	}
	b, err := q.h.backend.HeadBucket(ctx, q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	cfg, err := replicationConfig(doc)
	if err != nil {
		return nil, err
	}
	if b.Versioning != metapb.Versioning_VERSIONING_ENABLED {
		return nil, replicationNeedsVersioning()
	}
	names, err := sites.Names(ctx)
	if err != nil {
		return nil, err
	}
	if err := completeRules(cfg, b.Replication, names); err != nil {
		return nil, err
	}
	q.acct.Request.Retry = q.isRetry()
	access := ruleauth.Checker{Objects: q.h.backend, Owner: sites.Owner(), Authors: q.h.cfg.Credentials}
	if err := access.Admit(ctx, q.acct, q.bucket, b.Replication, cfg); errs.Is(err, errs.AccessDenied) {
		return nil, &s3err.Error{Code: s3err.AccessDenied, Err: err, Message: "Access Denied. A replication rule needs cairn:UseSite for its destination, " +
			"s3:GetObjectVersion for every object that it can select, and kms:Decrypt for SSE-KMS. 'cairn auth explain REQUESTID' shows what is missing."}
	} else if err != nil {
		return nil, err
	}
	var unusable *errs.Error
	if err := sites.CheckRules(ctx, q.bucket, cfg); errs.Is(err, errs.InvalidArgument) && errors.As(err, &unusable) {
		return nil, badRule("Unable to replicate to %s", unusable.Detail)
	} else if err != nil {
		return nil, err
	}
	if err := q.h.backend.PutBucketReplication(ctx, q.acct, q.bucket, cfg); errs.Is(err, errs.InvalidState) {
		return nil, replicationNeedsVersioning()
	} else if err != nil {
		return nil, err
	}
	return q.ok(), nil
}

func replicationNeedsVersioning() error {
	return badRule("Versioning must be 'Enabled' on the bucket to apply a replication configuration")
}

// isRetry reports whether an AWS SDK has marked the request as a further attempt: "attempt=2; max=3".
func (q *request) isRetry() bool {
	for field := range strings.SplitSeq(q.hdr("Amz-Sdk-Request"), ";") {
		if n, ok := strings.CutPrefix(strings.TrimSpace(field), "attempt="); ok {
			return n != "1"
		}
	}
	return false
}

func deleteBucketReplication(q *request) (*response, error) {
	err := q.h.backend.PutBucketReplication(q.r.Context(), q.acct, q.bucket, nil)
	if err == nil && q.h.cfg.MinIO != nil { // MinIO's clients take 204 for an error
		return q.ok(), nil
	}
	return q.noContent(err)
}

func getBucketReplication(q *request) (*response, error) {
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return nil, err
	}
	if b.Replication == nil {
		return nil, s3err.New(s3err.ReplicationConfigurationNotFoundError, "", s3err.Field{Name: "BucketName", Value: q.bucket})
	}
	q.document("ReplicationConfiguration")
	writeReplication(&q.out, b.Replication)
	q.out.Close("ReplicationConfiguration")
	return q.ok(), nil
}

func writeReplication(w *s3xml.Writer, cfg *metapb.ReplicationConfig) {
	w.Text("Role", cfg.Role)
	for _, rule := range cfg.Rules {
		filter := cmp.Or(rule.Filter, &metapb.LifecycleFilter{})
		w.Open("Rule")
		w.Text("ID", rule.Id)
		if !filter.InRule {
			w.Int("Priority", int64(rule.Priority))
		}
		writeLifecycleFilter(w, filter)
		writeEnabled(w, !rule.Disabled)
		if rule.KmsObjects != nil || rule.ReplicaChanges != nil {
			w.Open("SourceSelectionCriteria")
			writeOption(w, "SseKmsEncryptedObjects", rule.KmsObjects, "", 0)
			writeOption(w, "ReplicaModifications", rule.ReplicaChanges, "", 0)
			w.Close("SourceSelectionCriteria")
		}
		writeOption(w, "ExistingObjectReplication", rule.Existing, "", 0)
		writeDestination(w, rule)
		if markers := rule.GetDeleteMarkers(); !filter.InRule {
			writeOption(w, "DeleteMarkerReplication", &markers, "", 0)
		}
		writeOption(w, "DeleteReplication", rule.VersionDeletes, "", 0)
		w.Close("Rule")
	}
}

func writeDestination(w *s3xml.Writer, rule *metapb.ReplicationRule) {
	w.Open("Destination")
	w.Text("Bucket", cmp.Or(rule.Arn, replication.ARN(rule.Site, rule.Bucket)))
	if rule.Account != "" {
		w.Text("Account", rule.Account)
	}
	if rule.StorageClass != "" {
		w.Text("StorageClass", rule.StorageClass)
	}
	if rule.OwnerOverride {
		w.Open("AccessControlTranslation")
		w.Raw("Owner", "Destination")
		w.Close("AccessControlTranslation")
	}
	if rule.KmsKey != "" {
		w.Open("EncryptionConfiguration")
		w.Text("ReplicaKmsKeyID", rule.KmsKey)
		w.Close("EncryptionConfiguration")
	}
	writeOption(w, "ReplicationTime", rule.TimeControl, "Time", rule.TimeMinutes)
	writeOption(w, "Metrics", rule.Metrics, "EventThreshold", rule.MetricsMinutes)
	w.Close("Destination")
}

// writeOption writes an element with a Status, unless enabled is nil. Unless minutes is 0, it has the child timer.
func writeOption(w *s3xml.Writer, name string, enabled *bool, timer string, minutes uint32) {
	if enabled == nil {
		return
	}
	w.Open(name)
	writeEnabled(w, *enabled)
	if minutes != 0 {
		w.Open(timer)
		w.Int("Minutes", int64(minutes))
		w.Close(timer)
	}
	w.Close(name)
}

func writeEnabled(w *s3xml.Writer, enabled bool) {
	if enabled {
		w.Raw("Status", "Enabled")
	} else {
		w.Raw("Status", "Disabled")
	}
}
