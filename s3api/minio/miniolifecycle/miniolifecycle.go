// Package miniolifecycle translates the lifecycle rules of MinIO, and of stores that are as lenient, into the form that
// S3 requires. No translated rule removes more than the original, or removes it earlier. Unknown elements stay, so the
// result still needs the checks of PutBucketLifecycleConfiguration.
package miniolifecycle

import (
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/wire/s3xml"
)

// Difference is something that a translated rule does differently.
type Difference struct {
	Text     string
	Harmless bool // the same versions expire in the end
}

const sizeGreater, sizeLess = "ObjectSizeGreaterThan", "ObjectSizeLessThan"

// Rule translates a rule in place.
func Rule(rule *s3xml.Element) []Difference {
	conditions := translateFilter(rule)
	if len(conditions.All("Prefix")) > 1 { // MinIO ignores the second, and so removes objects that the rule seems to spare
		return []Difference{{Text: "a rule cannot have two prefixes: remove one"}}
	}
	if slices.ContainsFunc(conditions.All(sizeLess), isZero) { // MinIO ignores it, too
		return []Difference{{Text: "a rule cannot have ObjectSizeLessThan 0, which MinIO reads as any size: remove it, or use 1 for empty objects"}}
	}
	return slices.Concat(translateExpiration(rule), translateNoncurrent(rule), removeUnfilterable(rule, conditions))
}

// translateFilter gives a rule one Filter with all its conditions, and returns the element that contains them.
func translateFilter(rule *s3xml.Element) *s3xml.Element {
	and := s3xml.NewElement("And", "", rule.All("Prefix")...)
	for _, filter := range rule.All("Filter") {
		filter.OmitIf("Tag", isUnsetTag) // in And, MinIO rejects such a tag
		for _, part := range unwrap(filter, "Filter") {
			and.Children = append(and.Children, unwrap(part, "And")...)
		}
	}
	and.OmitIf("Prefix", isUnset)
	prefix := and.Find("Prefix")
	and.OmitIf("Prefix", func(p *s3xml.Element) bool { return p != prefix && len(p.Children) == 0 && p.Value == prefix.Value })
	for _, tag := range and.All("Tag") {
		if tag.Find("Key") != nil && tag.Find("Value") == nil { // MinIO omits an empty value
			tag.Children = append(tag.Children, s3xml.NewElement("Value", ""))
		}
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

// removeCondition removes the ignored conditions with a name from a filter, which may be nil.
func removeCondition(filter *s3xml.Element, name string, ignored func(*s3xml.Element) bool) {
	filter.OmitIf(name, ignored)
	filter.Find("And").OmitIf(name, ignored)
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
		if on, err := strconv.ParseBool(strings.TrimSpace(flag.Value)); err == nil || isUnset(flag) {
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

// isEmpty is for elements that contain others, where spaces are only layout.
func isEmpty(e *s3xml.Element) bool { return len(e.Children) == 0 && isBlank(e.Value) }

// isUnset is for elements that contain text, where a space is a value.
func isUnset(e *s3xml.Element) bool { return len(e.Children) == 0 && e.Value == "" }

func isZero(e *s3xml.Element) bool { return isUnset(e) || strings.TrimSpace(e.Value) == "0" }

// isUnsetTag reports whether a tag contains at most an unset Key and an unset Value.
func isUnsetTag(tag *s3xml.Element) bool {
	return isBlank(tag.Value) && !slices.ContainsFunc(tag.Children, func(c *s3xml.Element) bool {
		return c.Name != "Key" && c.Name != "Value" || !isUnset(c)
	})
}
