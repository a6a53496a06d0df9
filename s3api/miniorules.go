package s3api

import (
	"cairn/proto/metapb"
	"cairn/s3api/miniolifecycle"
	"cairn/s3api/notification"
	"cairn/s3api/s3err"
)

// lifecycleRules reads the LifecycleConfiguration of a request. The mode for MinIO's programs translates the rules
// that S3 rejects. Documents of cairn itself need S3's form, because it compares them with the stored rules.
func (q *request) lifecycleRules(doc []byte) ([]*metapb.LifecycleRule, error) {
	rules, err := lifecycleRules(doc)
	if err == nil || q.h.cfg.MinIO == nil || IsSignedHere(q.r.Context()) {
		return rules, err
	}
	translated, differences := miniolifecycle.Request(doc, func(single []byte) bool {
		_, err := lifecycleRules(single)
		return err == nil
	})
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

// shownARNs returns a copy of a configuration with the ARNs that the client has sent. Clients send all rules back when
// they add one, so a rule from before format 5 shows S3's ARN if MinIO's would make it select other keys.
func (q *request) shownARNs(cfg *metapb.NotificationConfig) *metapb.NotificationConfig {
	cfg = cfg.CloneVT()
	for _, rule := range cfg.GetRules() {
		if rule.Minio || q.h.cfg.MinIO != nil && notification.SameKeysAtMinIO(rule.Prefix, rule.Suffix) {
			rule.Arn = notification.ShownARN(rule.Arn)
		}
	}
	return cfg
}
