package s3api

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/s3api/minio/miniolifecycle"
	"cairn/s3api/wire/s3err"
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
	cfg = proto.CloneOf(cfg)
	for _, rule := range cfg.GetRules() {
		if q.showsMinIOARN(rule) {
			rule.Arn = notification.ShownARN(rule.Arn)
		}
	}
	return cfg
}

func (q *request) showsMinIOARN(rule *metapb.NotificationRule) bool {
	return rule.Minio || q.h.cfg.MinIO != nil && notification.SameKeysAtMinIO(rule.Prefix, rule.Suffix)
}

// protectEarlierRules handles requested rules that repeat a rule from before format 5 with MinIO's ARN. One that is
// sent as cairn shows it keeps S3's meaning. One that would lose keys is an error.
func (q *request) protectEarlierRules(asked []notification.RequestedRule) error {
	if !slices.ContainsFunc(asked, func(a notification.RequestedRule) bool { return a.MinIO }) {
		return nil
	}
	b, err := q.h.backend.HeadBucket(q.r.Context(), q.acct, q.bucket)
	if err != nil {
		return err
	}
	stored := b.Notification.GetRules()
	for _, old := range stored {
		remains := func(a notification.RequestedRule) bool { return !a.MinIO && sameRule(a, old) }
		if old.Minio || slices.ContainsFunc(asked, remains) {
			continue
		}
		for i, a := range asked {
			isCurrent := func(r *metapb.NotificationRule) bool { return r.Minio && r.Id == a.ID && sameRule(a, r) }
			switch {
			case !a.MinIO, !sameARNAndFilter(a, old) && !repeatsEscapes(a, old), slices.ContainsFunc(stored, isCurrent):
			case losesKeysAtMinIO(old):
				return badValue("FilterRule.Value", old.Prefix+"*"+old.Suffix, "The bucket has this rule with S3's meaning, and MinIO's ARN would make it select other keys. "+
					"To keep its events, use the ARN "+old.Arn+", or decode any %XX and + in its filter (y=1/ for y%3D1/). "+
					"For MinIO's literal meaning, delete the rule first.")
			case q.showsMinIOARN(old) && sameRule(a, old):
				asked[i].MinIO = false
			}
		}
	}
	return nil
}

// repeatsEscapes reports whether a requested rule has the target of a rule of S3, and its prefix or suffix with %XX or
// +.
func repeatsEscapes(a notification.RequestedRule, rule *metapb.NotificationRule) bool {
	asked, _ := notification.ParseARN(a.ARN) // an invalid one is rejected later
	stored, _ := notification.ParseARN(rule.Arn)
	return asked.Target() == stored.Target() && slices.ContainsFunc(a.Filters, func(f *metapb.KV) bool {
		return strings.ContainsAny(f.Value, "%+") && (f.Value == rule.Prefix || f.Value == rule.Suffix)
	})
}

// losesKeysAtMinIO reports whether MinIO's meaning would take keys from a rule of S3. Wildcards only add keys.
func losesKeysAtMinIO(rule *metapb.NotificationRule) bool {
	text := rule.Prefix + rule.Suffix
	return strings.ContainsAny(text, "%+") || notification.SameFilterInS3(text) && !notification.SameKeysAtMinIO(rule.Prefix, rule.Suffix)
}

// sameRule ignores the ID, which scripts often leave to cairn.
func sameRule(a notification.RequestedRule, rule *metapb.NotificationRule) bool {
	return sameARNAndFilter(a, rule) && slices.Equal(slices.Sorted(slices.Values(a.Events)), slices.Sorted(slices.Values(rule.Events)))
}

func sameARNAndFilter(a notification.RequestedRule, rule *metapb.NotificationRule) bool {
	filter := map[string]string{}
	for _, f := range a.Filters {
		filter[strings.ToLower(f.Name)] = f.Value
	}
	return a.ARN == rule.Arn && filter["prefix"] == rule.Prefix && filter["suffix"] == rule.Suffix
}
