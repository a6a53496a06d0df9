package s3api

import (
	"errors"
	"slices"
	"strings"
	"unicode/utf16"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Limits of a replication configuration.
const (
	thresholdMinutesMax     = 365 * 24 * 60 // S3 accepts only 15
	replicationTextBytesMax = 2048          // of the role, an account and a KMS key
)

// schemaMessageSuffix ends S3's messages about elements that belong to the other version of the format.
const schemaMessageSuffix = "for this version of Cross Region Replication configuration schema."

// replicationConfig reads a ReplicationConfiguration. Its rules have the content and order that the client specified.
// Rules without an ID get one. A rule whose ARN names no site has none yet: see completeRules.
//
// A rule without a Filter has the first version of the format. It means the same as a rule of the second version that
// replicates delete markers, so it is stored as one, with Filter.InRule.
func replicationConfig(doc []byte) (*metapb.ReplicationConfig, error) {
	role, sent, err := s3xml.ParseReplication(doc)
	var many *s3xml.TooMany
	switch {
	case errors.As(err, &many):
		return nil, badRule("The number of replication rules must not exceed the allowed limit of %d rules.", many.Max)
	case err != nil:
		return nil, xmlError(err)
	case len(role) > replicationTextBytesMax:
		return nil, s3err.From(badValue("Role", role, "Invalid ARN")).WithLimit(replicationTextBytesMax, "bytes")
	}
	cfg := &metapb.ReplicationConfig{Role: role}
	for i := range sent {
		rule, err := replicationRule(&sent[i])
		if err != nil {
			return nil, err
		}
		for _, earlier := range cfg.Rules {
			if err := checkRulesCompatible(earlier, rule); err != nil {
				return nil, err
			}
		}
		cfg.Rules = append(cfg.Rules, rule)
	}
	return cfg, nil
}

func replicationRule(sent *s3xml.ReplicationRule) (rule *metapb.ReplicationRule, err error) {
	rule = sent.Rule
	if len(utf16.Encode([]rune(rule.Id))) > ruleIDMax {
		return nil, badRuleArgument("ID length should not exceed allowed limit of %d", ruleIDMax)
	}
	if rule.Id == "" {
		rule.Id = newRuleID()
	}
	if rule.Filter, err = lifecycleFilter(&s3xml.LifecycleRule{Prefix: sent.Prefix, Filter: sent.Filter}); err != nil {
		return nil, err
	}
	switch first := rule.Filter.InRule; {
	case first && sent.Priority != nil:
		return nil, badRule("Priority cannot be used %s Add a Filter to the rule, and move its Prefix there.", schemaMessageSuffix)
	case first && rule.DeleteMarkers != nil:
		return nil, badRule("DeleteMarkerReplication cannot be used %s Add a Filter to the rule, and move its Prefix there.", schemaMessageSuffix)
	case first:
		always := true
		rule.DeleteMarkers, rule.Filter.HasPrefix = &always, true
	case sent.Priority == nil:
		return nil, badRule("Priority must be specified %s", schemaMessageSuffix)
	case *sent.Priority < 0:
		return nil, badRule("Priority must not be negative.")
	case rule.DeleteMarkers == nil:
		return nil, badRule("DeleteMarkerReplication must be specified %s", schemaMessageSuffix)
	default:
		rule.Priority = uint32(*sent.Priority)
	}
	// Delete markers and removed versions have no tags, so such a rule would never select them.
	switch tagged := len(rule.Filter.Tags) > 0; {
	case tagged && rule.GetDeleteMarkers():
		return nil, badRule("Delete marker replication is not supported if any Tag filter is specified.")
	case tagged && rule.GetVersionDeletes():
		return nil, badRule("DeleteReplication is not supported if any Tag filter is specified.")
	}
	if rule.MetricsMinutes, err = threshold(sent.MetricsMinutes); err != nil {
		return nil, err
	}
	if rule.TimeMinutes, err = threshold(sent.TimeMinutes); err != nil {
		return nil, err
	}
	return rule, replicationDestination(rule)
}

func threshold(minutes *int64) (uint32, error) {
	switch {
	case minutes == nil:
		return 0, nil
	case *minutes < 1 || *minutes > thresholdMinutesMax:
		return 0, badRuleArgument("Minutes must be between 1 and %d.", thresholdMinutesMax)
	}
	return uint32(*minutes), nil
}

// replicationDestination checks a rule's Destination, and sets its site and bucket.
func replicationDestination(rule *metapb.ReplicationRule) error {
	var ok bool
	rule.Site, rule.Bucket, ok = replication.ParseARN(rule.Arn)
	switch {
	case !ok || !validBucketName(rule.Bucket):
		return explained(badValue("Bucket", rule.Arn, "Invalid ARN"), "write the destination as arn:aws:s3:SITE::BUCKET")
	case rule.StorageClass != "" && rule.StorageClass != string(storage.ReducedRedundancy) && !storage.StorageClass(rule.StorageClass).Supported():
		return s3err.New(s3err.MalformedXML, "replicas cannot have the storage class "+errs.Clip(rule.StorageClass))
	case max(len(rule.Account), len(rule.KmsKey)) > replicationTextBytesMax:
		return badRuleArgument("Account and ReplicaKmsKeyID have at most %d bytes.", replicationTextBytesMax)
	case rule.OwnerOverride && rule.Account == "":
		return badRule("Account must be specified if AccessControlTranslation is present.")
	case rule.GetKmsObjects() && rule.KmsKey == "" && rule.Id != replication.MirrorRule: // a whole store has the same keys
		return badRuleArgument("ReplicaKmsKeyID must be specified if SseKmsEncryptedObjects tag is present.")
	case rule.KmsKey != "" && rule.KmsObjects == nil:
		return badRule("SseKmsEncryptedObjects must be specified if EncryptionConfiguration is present.")
	case rule.GetTimeControl() && !rule.GetMetrics():
		return badRule("Metrics must be enabled if ReplicationTime is enabled.")
	}
	return nil
}

// checkRulesCompatible checks that two rules can be in one configuration: no version must depend on their order.
func checkRulesCompatible(a, b *metapb.ReplicationRule) error {
	switch {
	case a.Id == b.Id:
		return badRuleArgument("Rule Id must be unique")
	case a.Filter.InRule != b.Filter.InRule:
		return badRule("Either all rules or no rules must have a Filter. Give each rule a Filter with its Prefix, a Priority and DeleteMarkerReplication.")
	case !a.Filter.InRule && a.Priority == b.Priority:
		return badRule("Found duplicate priority %d.", a.Priority)
	case a.Filter.InRule && (strings.HasPrefix(a.Filter.Prefix, b.Filter.Prefix) || strings.HasPrefix(b.Filter.Prefix, a.Filter.Prefix)):
		return badRule("Found overlapping prefixes '%s' and '%s'. Give each rule a Filter with its Prefix, a Priority and DeleteMarkerReplication.", errs.Clip(a.Filter.Prefix), errs.Clip(b.Filter.Prefix))
	}
	return nil
}

// completeRules adds what a document does not say, from the bucket's present configuration (nil: none) and the names of
// the registered sites.
func completeRules(cfg, present *metapb.ReplicationConfig, sites []string) error {
	cfg.QueueMax = present.GetQueueMax()
	before := present.GetRules()
	for _, rule := range cfg.Rules {
		// AWS's clients cannot send DeleteReplication. They must not turn it off by changing something else.
		if i := slices.IndexFunc(before, func(r *metapb.ReplicationRule) bool { return r.Id == rule.Id }); i >= 0 && rule.VersionDeletes == nil {
			rule.VersionDeletes = before[i].VersionDeletes
			if rule.GetVersionDeletes() && len(rule.Filter.Tags) > 0 {
				return badRule("The rule '%s' replicates deletes of versions, so it cannot have a Tag filter. Turn them off with 'cairn replication deletes BUCKET off' first.", errs.Clip(rule.Id))
			}
		}
		if rule.Site != "" {
			continue
		}
		// An ARN keeps its meaning when more sites are registered.
		switch i := slices.IndexFunc(before, func(r *metapb.ReplicationRule) bool { return r.Arn == rule.Arn }); {
		case i >= 0:
			rule.Site = before[i].Site
		case len(sites) == 1:
			rule.Site = sites[0]
		case len(sites) == 0:
			return badRule("No site is registered. To register the site of the destination bucket, see 'cairn site add --help'.")
		default:
			return badRule("Several sites are registered. Write the destination as %s, with a name from 'cairn site list'.", replication.ARN("SITE", rule.Bucket))
		}
	}
	if len(replication.Destinations(cfg)) > replication.DestinationsMax {
		return badRule("The number of destination buckets must not exceed the allowed limit of %d.", replication.DestinationsMax)
	}
	return nil
}
