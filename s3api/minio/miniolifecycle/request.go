package miniolifecycle

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/wire/s3xml"
)

// Request translates the configuration that a client has sent. A rule keeps S3's meaning if validInS3 accepts a
// configuration with only that rule. Request returns nil if MinIO rejects the form of another rule, too.
func Request(doc []byte, validInS3 func(doc []byte) bool) (translated []byte, differences []Difference) {
	root, err := s3xml.ParseElement(doc, "LifecycleConfiguration")
	if err != nil || !isWellFormed(root) {
		return nil, nil
	}
	root.Omit("ExpiryUpdatedAt")
	for _, rule := range root.All("Rule") {
		switch {
		case validInS3(s3xml.NewElement(root.Name, "", rule).Encode()):
			if prefix := rule.Find("Prefix"); rule.Omit("Prefix") { // S3 does not mix the two forms
				rule.Children = append(rule.Children, s3xml.NewElement("Filter", "", prefix))
			}
		case !hasValidFilter(rule) || !hasValidActions(rule):
			return nil, nil
		default:
			// No part of Rule, because 0 is a condition in other stores. An empty value may be an unset variable.
			removeCondition(rule.Find("Filter"), sizeGreater, func(e *s3xml.Element) bool { return isZero(e) && !isUnset(e) })
			rule.OmitIf("AbortIncompleteMultipartUpload", isEmpty)
			differences = append(differences, Rule(rule)...)
		}
	}
	return root.Encode(), differences
}

// isWellFormed reports whether MinIO can read all values in e, and no element replaces an earlier one. The checks of S3
// are not enough, because they do not see what the translation removes.
func isWellFormed(e *s3xml.Element) bool {
	seen := map[string]bool{}
	for _, c := range e.Children {
		repeatable := c.Name == "Rule" || c.Name == "Tag" && e.Name == "And" || strings.HasSuffix(c.Name, "Transition")
		if seen[c.Name] && !repeatable || !isWellFormed(c) {
			return false
		}
		seen[c.Name] = true
	}
	switch e.Name {
	case "NewerNoncurrentVersions", "MaxNoncurrentVersions":
		_, err := strconv.Atoi(strings.TrimSpace(e.Value))
		return err == nil || isUnset(e)
	case "Date", "ExpiryUpdatedAt":
		at, err := time.Parse(time.RFC3339, e.Value)
		return err == nil && (e.Name != "Date" || at.Location() == time.UTC)
	case "Status":
		return e.Value == strings.TrimSpace(e.Value)
	}
	return true
}

// hasValidFilter reports whether MinIO accepts the way in which a rule combines its conditions.
func hasValidFilter(rule *s3xml.Element) bool {
	filter := rule.Find("Filter")
	return countConditions(filter) <= 1 && countConditions(filter.Find("And")) != 1 &&
		(rule.Find("Prefix") == nil || filter.Find("Prefix") == nil)
}

// countConditions counts the children of a Filter or And that MinIO does not read as absent. e may be nil.
func countConditions(e *s3xml.Element) (n int) {
	if e == nil {
		return 0
	}
	for _, c := range e.Children {
		switch {
		case (c.Name == sizeGreater || c.Name == sizeLess) && isZero(c):
		case c.Name == "Tag" && e.Name == "Filter" && isUnsetTag(c):
		case c.Name == "And" && countConditions(c) == 0:
		default:
			n++
		}
	}
	return n
}

// hasValidActions reports whether MinIO accepts the combination of a rule's actions.
func hasValidActions(rule *s3xml.Element) bool {
	has := func(path ...string) bool { return rule.Find(path...) != nil }
	if expiresObjects(rule) && has("Expiration", "ExpiredObjectDeleteMarker") ||
		has("Expiration", "ExpiredObjectAllVersions") && !has("Expiration", "Days") ||
		slices.ContainsFunc(rule.Find("NoncurrentVersionExpiration").All("NoncurrentDays"), isZero) {
		return false
	}
	return has("Expiration") || has("NoncurrentVersionExpiration") || has("DelMarkerExpiration") ||
		has("Transition") || has("NoncurrentVersionTransition")
}
