package s3api

import (
	"slices"

	"cairn/proto/metapb"
	"cairn/s3api/miniolifecycle"
	"cairn/s3api/notification"
	"cairn/s3api/s3err"
)

// lifecycleRules reads the LifecycleConfiguration of a request. The mode for MinIO's programs translates a document
// that S3 rejects. Documents of cairn itself need S3's form, because it compares them with the stored rules.
func (q *request) lifecycleRules(doc []byte) ([]*metapb.LifecycleRule, error) {
	rules, err := lifecycleRules(doc)
	if err == nil || q.h.cfg.MinIO == nil || IsSignedHere(q.r.Context()) {
		return rules, err
	}
	translated, differences := miniolifecycle.Request(doc)
	if translated == nil {
		return nil, err
	}
	for _, d := range differences {
		if !d.Harmless {
			return nil, s3err.New(s3err.NotImplemented, "A lifecycle rule would not work as at MinIO. In cairn, "+d.Text+".")
		}
	}
	return lifecycleRules(translated)
}

// markMinIORules gives new notification rules MinIO's meaning if they have its ARNs. That does not depend on the mode,
// because clients must be able to read imported rules and to send them back.
func (q *request) markMinIORules(rules []notification.RequestedRule) error {
	for i := range rules {
		rules[i].ARN, rules[i].MinIO = notification.StoredARN(rules[i].ARN)
	}
	if !slices.ContainsFunc(rules, func(r notification.RequestedRule) bool { return r.MinIO }) {
		return nil
	}
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return err
	}
	for i := range rules {
		rules[i].KeepMeaning(b.Notification)
	}
	return nil
}

// shownARNs returns a copy of a configuration with the ARNs that the client has sent.
func (q *request) shownARNs(cfg *metapb.NotificationConfig) *metapb.NotificationConfig {
	cfg = cfg.CloneVT()
	for _, rule := range cfg.GetRules() {
		if rule.Minio || q.h.cfg.MinIO != nil {
			rule.Arn = notification.ShownARN(rule.Arn)
		}
	}
	return cfg
}
