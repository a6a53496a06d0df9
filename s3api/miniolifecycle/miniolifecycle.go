// Package miniolifecycle translates the lifecycle rules of MinIO, and of stores that are as lenient, into the form that
// S3 requires. No translated rule removes more than the original, or removes it earlier. Unknown elements stay, so the
// result still needs the checks of PutBucketLifecycleConfiguration.
package miniolifecycle

import (
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/s3xml"
)

// Difference is something that a translated rule does differently.
type Difference struct {
	Text     string
	Harmless bool // the same versions expire in the end
}

// Request translates the configuration that a client has sent. It returns nil if MinIO rejects its form, too.
func Request(doc []byte) (translated []byte, differences []Difference) {
	root, err := s3xml.ParseElement(doc, "LifecycleConfiguration")
	if err != nil {
		return nil, nil
	}
	root.Omit("ExpiryUpdatedAt")
	for _, rule := range root.All("Rule") {
		removeUnset(rule)
		if isAmbiguous(rule) {
			return nil, nil
		}
		differences = append(differences, Rule(rule)...)
	}
	return root.Encode(), differences
}

// removeUnset removes the elements that MinIO reads as absent. It never returns them, and other stores may give them a
// meaning, so this is no part of Rule.
func removeUnset(rule *s3xml.Element) {
	filter := rule.Find("Filter")
	filter.OmitIf("Tag", func(tag *s3xml.Element) bool {
		return isBlank(tag.Value) && !slices.ContainsFunc(tag.Children, func(c *s3xml.Element) bool { return !isEmpty(c) })
	})
	for _, e := range []*s3xml.Element{filter, filter.Find("And")} {
		e.OmitIf("ObjectSizeGreaterThan", isZero)
		e.OmitIf("ObjectSizeLessThan", isZero)
	}
	filter.OmitIf("And", isEmpty)
	rule.OmitIf("AbortIncompleteMultipartUpload", isEmpty)
}

// isAmbiguous reports whether a rule has a form that Rule accepts from other stores, but MinIO not from a client.
func isAmbiguous(rule *s3xml.Element) bool {
	filter, and := rule.Find("Filter"), rule.Find("Filter", "And")
	return len(rule.All("Filter")) > 1 || filter != nil && len(filter.Children) > 1 || and != nil && len(and.Children) < 2 ||
		rule.Find("Prefix") != nil && filter.Find("Prefix") != nil ||
		expiresObjects(rule) && rule.Find("Expiration", "ExpiredObjectDeleteMarker") != nil ||
		slices.ContainsFunc(rule.Find("NoncurrentVersionExpiration").All("NoncurrentDays"), isZero)
}

// Rule translates a rule in place.
func Rule(rule *s3xml.Element) []Difference {
	conditions := translateFilter(rule)
	if len(conditions.All("Prefix")) > 1 { // MinIO ignores the second, and so removes objects that the rule seems to spare
		return []Difference{{Text: "a rule cannot have two prefixes: remove one"}}
	}
	return slices.Concat(translateExpiration(rule), translateNoncurrent(rule), removeUnfilterable(rule, conditions))
}

// translateFilter gives a rule one Filter with all its conditions, and returns the element that contains them.
func translateFilter(rule *s3xml.Element) *s3xml.Element {
	and := s3xml.NewElement("And", "", rule.All("Prefix")...)
	for _, filter := range rule.All("Filter") {
		for _, part := range unwrap(filter, "Filter") {
			and.Children = append(and.Children, unwrap(part, "And")...)
		}
	}
	and.OmitIf("Prefix", func(p *s3xml.Element) bool { return p.Value == "" && isEmpty(p) }) // a space is a prefix
	prefix := and.Find("Prefix")
	and.OmitIf("Prefix", func(p *s3xml.Element) bool { return p != prefix && len(p.Children) == 0 && p.Value == prefix.Value })
	for _, name := range []string{"Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"} {
		and.OmitIf(name, isEmpty)
	}
	filter := s3xml.NewElement("Filter", "", and)
	if len(and.Children) < 2 {
		filter.Children = and.Children
	}
	rule.Omit("Prefix")
	rule.Omit("Filter")
	rule.Children = append(rule.Children, filter)
	return and
}

// unwrap returns the children of an element with this name, and otherwise the element. One with text stays, because
// dropping the text would make the rule apply to all objects.
func unwrap(e *s3xml.Element, name string) []*s3xml.Element {
	if e.Name == name && isBlank(e.Value) {
		return e.Children
	}
	return []*s3xml.Element{e}
}

func translateExpiration(rule *s3xml.Element) (differences []Difference) {
	expiration := rule.Find("Expiration")
	for _, flag := range slices.Concat(expiration.All("ExpiredObjectAllVersions"), expiration.All("ExpiredObjectDeleteMarker")) {
		if on, err := strconv.ParseBool(strings.TrimSpace(flag.Value)); err == nil || isEmpty(flag) {
			flag.Value = strconv.FormatBool(on)
		}
	}
	if all := expiration.Text("ExpiredObjectAllVersions"); expiration.Omit("ExpiredObjectAllVersions") && all != "false" {
		differences = append(differences, Difference{Text: "only the current version expires, not all versions (ExpiredObjectAllVersions): use NoncurrentVersionExpiration"})
	}
	if rule.Omit("DelMarkerExpiration") {
		differences = append(differences, Difference{Text: "the versions of deleted objects do not expire (DelMarkerExpiration): use NoncurrentVersionExpiration"})
	}
	if expiresObjects(rule) { // that includes expired delete markers
		expiration.Omit("ExpiredObjectDeleteMarker")
	}
	return differences
}

func translateNoncurrent(rule *s3xml.Element) []Difference {
	const count, formerCount = "NewerNoncurrentVersions", "MaxNoncurrentVersions"
	action := rule.Find("NoncurrentVersionExpiration")
	for _, name := range []string{count, formerCount, "NoncurrentDays"} {
		action.OmitIf(name, isZero)
	}
	if former := action.Find(formerCount); former != nil {
		action.Omit(count)
		former.Name = count
	}
	if action.Find(count) == nil || action.Find("NoncurrentDays") != nil {
		return nil
	}
	action.Children = append(action.Children, s3xml.NewElement("NoncurrentDays", "1"))
	return []Difference{{Text: "surplus versions expire after one day, not immediately", Harmless: true}}
}

// removeUnfilterable removes the actions that S3 does not allow with conditions on tags or sizes.
func removeUnfilterable(rule, conditions *s3xml.Element) (differences []Difference) {
	if len(conditions.Children) == len(conditions.All("Prefix")) {
		return nil
	}
	if rule.Omit("AbortIncompleteMultipartUpload") { // MinIO ignores it
		differences = append(differences, Difference{Text: "a rule with tags or sizes aborts no uploads", Harmless: true})
	}
	expiration := rule.Find("Expiration")
	markers := expiration.Text("ExpiredObjectDeleteMarker")
	if markers != "true" && markers != "false" {
		return differences
	}
	expiration.Omit("ExpiredObjectDeleteMarker")
	rule.OmitIf("Expiration", isEmpty)
	if markers == "true" && conditions.Find("Tag") == nil { // at MinIO, a marker has every size, but no tag
		differences = append(differences, Difference{Text: "a rule with sizes removes no delete markers: put ExpiredObjectDeleteMarker into a rule without sizes"})
	}
	return differences
}

func expiresObjects(rule *s3xml.Element) bool {
	return rule.Text("Expiration", "Days") != "" || rule.Text("Expiration", "Date") != ""
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

func isEmpty(e *s3xml.Element) bool { return len(e.Children) == 0 && isBlank(e.Value) }

func isZero(e *s3xml.Element) bool { return isEmpty(e) || strings.TrimSpace(e.Value) == "0" }
