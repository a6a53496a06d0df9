package settings

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"cairn/server/replication/site"
)

func (b *bucketImport) lifecycle() setting {
	return setting{kind: "lifecycle", query: "lifecycle", root: "LifecycleConfiguration", convert: b.rules}
}

// rules keeps the lifecycle rules that cairn accepts. No rule removes more than the original, or removes it earlier.
func (b *bucketImport) rules(ctx context.Context, doc []byte) (c change, err error) {
	kept := newElement("LifecycleConfiguration", "")
	for i, rule := range parseElement(doc).all("Rule") {
		name := "rule " + cmp.Or(rule.text("ID"), strconv.Itoa(i+1))
		for _, difference := range convertActions(rule, b.product == AWS) {
			c.differences = append(c.differences, name+": "+difference)
		}
		convertFilter(rule)
		switch refused, err := b.put(ctx, false, &site.Request{Query: "lifecycle=", Body: newElement(kept.name(), "", rule).encode()}); {
		case err != nil:
			return c, err
		case refused != "":
			c.differences = append(c.differences, name+" is left out: "+refused)
		default:
			kept.Children = append(kept.Children, rule)
		}
	}
	if len(kept.Children) > 0 {
		c.doc, c.present = kept.encode(), sameRules(kept, "ID")
	}
	return c, nil
}

// convertActions removes the actions that cairn does not have. classes is whether transitions name storage classes of
// AWS, and not remote tiers.
func convertActions(rule *element, classes bool) (differences []string) {
	for _, action := range []string{"Transition", "NoncurrentVersionTransition"} {
		if tier := rule.text(action, "StorageClass"); !classes && rule.remove(action) && tier != "" {
			differences = append(differences, "objects are not moved to the tier "+tier)
		}
	}
	expiration := rule.find("Expiration")
	if all := expiration.text("ExpiredObjectAllVersions"); expiration.remove("ExpiredObjectAllVersions") && all == "true" {
		differences = append(differences, "only the current version expires, not all versions: add NoncurrentVersionExpiration")
	}
	if rule.remove("DelMarkerExpiration") {
		differences = append(differences, "the versions of deleted objects do not expire: add NoncurrentVersionExpiration")
	}
	if cmp.Or(expiration.text("Days"), expiration.text("Date")) != "" { // these include expired delete markers
		expiration.remove("ExpiredObjectDeleteMarker")
	}
	noncurrent := rule.find("NoncurrentVersionExpiration")
	if days := noncurrent.text("NoncurrentDays"); noncurrent.text("NewerNoncurrentVersions") != "" && (days == "" || days == "0") {
		noncurrent.remove("NoncurrentDays")
		noncurrent.Children = append(noncurrent.Children, newElement("NoncurrentDays", "1"))
		differences = append(differences, "surplus versions expire after one day, not immediately")
	}
	return differences
}

// convertFilter gives a rule one Filter in the form that S3 requires, with all conditions that the rule has.
func convertFilter(rule *element) {
	parts := rule.all("Prefix")
	for _, filter := range rule.all("Filter") {
		for _, part := range filter.Children {
			if part.name() == "And" {
				parts = append(parts, part.Children...)
			} else {
				parts = append(parts, part)
			}
		}
	}
	parts = slices.DeleteFunc(parts, func(p *element) bool { return p.Text == "" && len(p.Children) == 0 })
	if len(parts) > 1 {
		parts = []*element{newElement("And", "", parts...)}
	}
	rule.remove("Prefix")
	rule.remove("Filter")
	rule.Children = append(rule.Children, newElement("Filter", "", parts...))
}
