// Package replication contains S3's replication configuration: its document, and which rule applies to a version.
// State machines use it, so the result of RuleFor for a configuration must never change.
package replication

import (
	"slices"
	"strings"

	"cairn/proto/metapb"
)

// MirrorRule is the ID of the rule by which a bucket replicates with the whole store.
const MirrorRule = "cairn-whole-store"

// Destination returns the name of a rule's destination, "site/bucket".
func Destination(r *metapb.ReplicationRule) string { return r.GetSite() + "/" + r.GetBucket() }

// Split returns the site and the bucket of a destination.
func Split(destination string) (site, bucket string) {
	site, bucket, _ = strings.Cut(destination, "/")
	return site, bucket
}

// Destinations returns the destinations of all rules, including disabled ones, sorted and without duplicates.
func Destinations(cfg *metapb.ReplicationConfig) []string {
	var all []string
	for _, r := range cfg.GetRules() {
		all = append(all, Destination(r))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// RulesTo returns the enabled rules for a destination.
func RulesTo(cfg *metapb.ReplicationConfig, destination string) (rules []*metapb.ReplicationRule) {
	site, bucket := Split(destination)
	for _, r := range cfg.GetRules() {
		if !r.GetDisabled() && r.GetSite() == site && r.GetBucket() == bucket {
			rules = append(rules, r)
		}
	}
	return rules
}

// RuleFor returns the rule by which a version, delete marker or tombstone goes to a destination, or nil. Of the enabled
// rules whose filter matches, the one with the highest priority decides.
func RuleFor(cfg *metapb.ReplicationConfig, destination string, key []byte, row *metapb.ObjectRow) *metapb.ReplicationRule {
	return ruleFor(cfg, destination, key, row, false)
}

// Suspended reports whether only a disabled rule would send a version to a destination.
func Suspended(cfg *metapb.ReplicationConfig, destination string, key []byte, row *metapb.ObjectRow) bool {
	return ruleFor(cfg, destination, key, row, false) == nil && ruleFor(cfg, destination, key, row, true) != nil
}

// OmitsKMS reports whether a rule would send a version to a destination, if that did not have SSE-KMS.
func OmitsKMS(cfg *metapb.ReplicationConfig, destination string, key []byte, row *metapb.ObjectRow) bool {
	if row.GetAttributes().GetEncryption().GetMode() != metapb.Encryption_SSE_KMS {
		return false
	}
	rule := matchingRule(cfg, destination, key, row, false)
	return rule != nil && !rule.GetKmsObjects()
}

// LacksKMSKey is OmitsKMS for a rule that does not leave such versions out on purpose.
func LacksKMSKey(cfg *metapb.ReplicationConfig, destination string, key []byte, row *metapb.ObjectRow) bool {
	return OmitsKMS(cfg, destination, key, row) && matchingRule(cfg, destination, key, row, false).KmsObjects == nil
}

// OverlooksExisting reports whether a rule leaves out existing objects without saying so. r may be nil.
func OverlooksExisting(r *metapb.ReplicationRule) bool {
	return r != nil && r.Existing == nil && !r.WriteBack
}

// matchingRule returns the rule with the highest priority among those whose filter matches, or nil.
func matchingRule(cfg *metapb.ReplicationConfig, destination string, key []byte, row *metapb.ObjectRow, disabledToo bool) (best *metapb.ReplicationRule) {
	site, bucket := Split(destination)
	for _, r := range cfg.GetRules() {
		if r.GetSite() == site && r.GetBucket() == bucket && (disabledToo || !r.GetDisabled()) &&
			(best == nil || r.GetPriority() > best.GetPriority()) && matches(r.GetFilter(), key, row) {
			best = r
		}
	}
	return best
}

func ruleFor(cfg *metapb.ReplicationConfig, destination string, key []byte, row *metapb.ObjectRow, disabledToo bool) *metapb.ReplicationRule {
	best := matchingRule(cfg, destination, key, row, disabledToo)
	switch {
	case row.GetRemovedMs() != 0:
		if !best.GetVersionDeletes() {
			return nil
		}
	case row.GetDeleteMarker():
		if !best.GetDeleteMarkers() {
			return nil
		}
	case row.GetAttributes().GetEncryption().GetMode() == metapb.Encryption_SSE_KMS:
		if !best.GetKmsObjects() {
			return nil
		}
	}
	return best
}

func matches(f *metapb.LifecycleFilter, key []byte, row *metapb.ObjectRow) bool {
	if prefix := f.GetPrefix(); len(key) < len(prefix) || string(key[:len(prefix)]) != prefix {
		return false
	}
	for _, want := range f.GetTags() {
		if !slices.ContainsFunc(row.GetAttributes().GetTags(), func(t *metapb.KV) bool { return t.GetName() == want.GetName() && t.GetValue() == want.GetValue() }) {
			return false
		}
	}
	return true
}

// ThresholdMinutes returns the delay after which a change that has not arrived causes an event, or 0 for never.
func ThresholdMinutes(r *metapb.ReplicationRule) uint32 {
	switch {
	case !r.GetMetrics():
		return 0
	case r.GetMetricsMinutes() != 0:
		return r.GetMetricsMinutes()
	case r.GetTimeControl():
		return r.GetTimeMinutes()
	}
	return 0
}

// WithWriteBack returns the rules by which ranges queue the changes of a bucket: its own, and that of its import.
func WithWriteBack(b *metapb.SysBucket) *metapb.ReplicationConfig {
	rule := b.GetImport().GetWriteBack()
	if rule == nil {
		return b.GetReplication()
	}
	own := b.Replication
	return &metapb.ReplicationConfig{Role: own.GetRole(), Rules: append(slices.Clip(own.GetRules()), rule), QueueMax: own.GetQueueMax()}
}
