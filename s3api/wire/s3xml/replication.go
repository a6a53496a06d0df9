package s3xml

import (
	"math"

	"cairn/proto/metapb"
)

// ReplicationRulesMax is the maximum number of rules in a ReplicationConfiguration.
const ReplicationRulesMax = 1000

// ReplicationRule is a rule of a PutBucketReplication as sent. Absent fields are nil.
type ReplicationRule struct {
	// Rule has the elements that are stored as they are: all except those below. It has no site and no bucket.
	Rule   *metapb.ReplicationRule
	Prefix *string          // directly in the rule, as in the first version of the format; never with Filter
	Filter *LifecycleFilter // without sizes

	Priority, MetricsMinutes, TimeMinutes *int64
}

// ParseReplication reads a ReplicationConfiguration and checks its form, but not whether its elements fit together.
// Errors: *SyntaxError; *TooMany rules; *Unsupported.
func ParseReplication(b []byte) (role string, rules []ReplicationRule, err error) {
	r := NewReader(b)
	if err := r.Root("ReplicationConfiguration"); err != nil {
		return "", nil, err
	}
	hasRole := false
	err = eachChildOf(r, func(name string) bool { return name == "Rule" }, func(r *Reader, name string) (err error) {
		switch {
		case name == "Role":
			role, err = word(r)
			hasRole = true
		case name != "Rule":
			err = r.unknown(name)
		case len(rules) == ReplicationRulesMax:
			err = &TooMany{name, ReplicationRulesMax}
		default:
			rules = append(rules, ReplicationRule{Rule: &metapb.ReplicationRule{}})
			err = rules[len(rules)-1].parse(r)
		}
		return err
	})
	switch {
	case err != nil:
		return "", nil, err
	case !hasRole || len(rules) == 0:
		return "", nil, r.fail("a replication configuration needs a Role and at least one Rule")
	}
	return role, rules, r.End()
}

func (sent *ReplicationRule) parse(r *Reader) error {
	var enabled *bool
	rule := sent.Rule
	err := eachChild(r, func(r *Reader, name string) (err error) {
		switch name {
		case "ID":
			rule.Id, err = r.Text()
		case "Status":
			enabled, err = enabledOrDisabled(r)
		case "Priority":
			sent.Priority, err = number(r, name, math.MaxInt32)
		case "Prefix":
			sent.Prefix, err = textOf(r)
		case "Filter":
			// Terraform writes And around a single tag.
			if sent.Filter, err = parseReplicationFilter(r); err == nil && (sent.Filter.SizeGreater != nil || sent.Filter.SizeLess != nil) {
				err = r.fail("the filter of a replication rule cannot have sizes")
			}
		case "DeleteMarkerReplication":
			rule.DeleteMarkers, err = parseSwitch(r)
		case "DeleteReplication":
			rule.VersionDeletes, err = parseSwitch(r)
		case "ExistingObjectReplication":
			rule.Existing, err = parseSwitch(r)
		case "SourceSelectionCriteria":
			err = sent.parseCriteria(r)
		case "Destination":
			err = sent.parseDestination(r)
		default:
			err = r.unknown(name)
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case enabled == nil || rule.Arn == "":
		return r.fail("a rule needs a Status, and a Destination with a Bucket")
	case sent.Prefix != nil && sent.Filter != nil:
		return r.fail("a rule with a Filter has its Prefix in that Filter")
	}
	rule.Disabled = !*enabled
	return nil
}

// parseReplicationFilter reads a filter. MinIO's clients always send Prefix, And and Tag, and leave those empty that
// they do not mean.
func parseReplicationFilter(r *Reader) (*LifecycleFilter, error) {
	if f := parseMinIOFilter(r.clone()); f != nil {
		return parseMinIOFilter(r), nil
	}
	return parseFilter(r, 1)
}

// parseMinIOFilter reads a filter with those three elements, of which at most one has a content. It returns nil for any
// other.
func parseMinIOFilter(r *Reader) *LifecycleFilter {
	f, elements, used := &LifecycleFilter{}, "", 0
	err := eachChild(r, func(r *Reader, name string) (err error) {
		if elements += name; name == "Prefix" {
			if f.Prefix, err = textOf(r); err == nil && *f.Prefix != "" {
				used++
			}
			return err
		}
		if text, err := r.clone().Text(); err == nil && text == "" {
			_, err = r.Text()
			return err
		}
		if used++; name == "Tag" {
			tag, err := parseTag(r)
			f = &LifecycleFilter{Tags: []Tag{tag}}
			return err
		}
		f = &LifecycleFilter{And: true}
		return eachChild(r, f.parsePredicate)
	})
	if err != nil || elements != "PrefixAndTag" || used > 1 {
		return nil
	}
	return f
}

func (sent *ReplicationRule) parseCriteria(r *Reader) error {
	return eachChild(r, func(r *Reader, name string) (err error) {
		switch name {
		case "SseKmsEncryptedObjects":
			sent.Rule.KmsObjects, _, err = parseOption(r, "")
		case "ReplicaModifications":
			sent.Rule.ReplicaChanges, err = parseSwitch(r)
		default:
			err = r.unknown(name)
		}
		return err
	})
}

func (sent *ReplicationRule) parseDestination(r *Reader) error {
	rule := sent.Rule
	return eachChild(r, func(r *Reader, name string) (err error) {
		switch name {
		case "Bucket":
			rule.Arn, err = word(r)
		case "Account":
			rule.Account, err = word(r)
		case "StorageClass":
			rule.StorageClass, err = word(r)
		case "AccessControlTranslation":
			var owner string
			if owner, err = parseSingleValue(r, "Owner"); err == nil && owner != "Destination" {
				err = r.fail("Owner is %q", owner)
			}
			rule.OwnerOverride = true
		case "EncryptionConfiguration":
			rule.KmsKey, err = parseReplicaKey(r)
		case "Metrics":
			rule.Metrics, sent.MetricsMinutes, err = parseOption(r, "EventThreshold")
		case "ReplicationTime":
			if rule.TimeControl, sent.TimeMinutes, err = parseOption(r, "Time"); err == nil && sent.TimeMinutes == nil {
				err = r.fail("ReplicationTime without Time")
			}
		default:
			err = r.unknown(name)
		}
		return err
	})
}

// parseReplicaKey reads the EncryptionConfiguration of a destination.
func parseReplicaKey(r *Reader) (key string, err error) {
	err = eachChild(r, func(r *Reader, name string) (err error) {
		switch name {
		case "ReplicaKmsKeyID":
			key, err = word(r)
		case "UseSourceMultiRegionKey":
			var enabled *bool
			if enabled, _, err = parseOption(r, ""); err == nil && *enabled {
				err = &Unsupported{name}
			}
		default:
			err = r.unknown(name)
		}
		return err
	})
	return key, err
}

// parseSwitch reads an option that MinIO's clients always send. They leave its Status empty if it is not set.
func parseSwitch(r *Reader) (enabled *bool, err error) {
	sent := false
	err = eachChild(r, func(r *Reader, name string) error {
		if sent = true; name != "Status" {
			return r.unknown(name)
		}
		switch status, err := word(r); {
		case err != nil || status == "":
			return err
		case status != "Enabled" && status != "Disabled":
			return r.fail("Status is %q", status)
		default:
			enabled = new(status == "Enabled")
			return nil
		}
	})
	if err == nil && !sent {
		err = r.fail("an option without Status")
	}
	return enabled, err
}

// parseOption reads an element with a Status. Unless timer is "", it may also have a child of that name with Minutes.
func parseOption(r *Reader, timer string) (enabled *bool, minutes *int64, err error) {
	err = eachChild(r, func(r *Reader, name string) (err error) {
		switch name {
		case "Status":
			enabled, err = enabledOrDisabled(r)
		case timer:
			err = eachChild(r, func(r *Reader, name string) (err error) {
				if name != "Minutes" {
					return r.unknown(name)
				}
				minutes, err = number(r, name, math.MaxInt32)
				return err
			})
			if err == nil && minutes == nil {
				err = r.fail("%s without Minutes", timer)
			}
		default:
			err = r.unknown(name)
		}
		return err
	})
	if err == nil && enabled == nil {
		err = r.fail("an option without Status")
	}
	return enabled, minutes, err
}

func enabledOrDisabled(r *Reader) (*bool, error) {
	s, err := word(r)
	if err == nil && s != "Enabled" && s != "Disabled" {
		err = r.fail("Status is %q", s)
	}
	enabled := s == "Enabled"
	return &enabled, err
}

// parseSingleValue reads an element that can have only one child, and returns that child's text; "" if it is absent.
func parseSingleValue(r *Reader, child string) (s string, err error) {
	err = eachChild(r, func(r *Reader, name string) (err error) {
		if name != child {
			return r.unknown(name)
		}
		s, err = word(r)
		return err
	})
	return s, err
}
