package settings

import (
	"cmp"
	"context"
	"strconv"

	"cairn/s3api/minio/miniolifecycle"
	"cairn/s3api/wire/s3xml"
	"cairn/server/replication/site"
)

func (b *bucketImport) lifecycle() setting {
	return setting{kind: "lifecycle", query: "lifecycle", root: "LifecycleConfiguration", convert: b.rules}
}

// rules keeps the lifecycle rules that cairn accepts. No rule removes more than the original, or removes it earlier.
func (b *bucketImport) rules(ctx context.Context, doc []byte) (c change, err error) {
	kept := s3xml.NewElement("LifecycleConfiguration", "")
	for i, rule := range parseElement(doc).All("Rule") {
		name := "rule " + cmp.Or(rule.Text("ID"), strconv.Itoa(i+1))
		for _, difference := range b.removeTiers(rule) {
			c.differences = append(c.differences, name+": "+difference)
		}
		for _, difference := range miniolifecycle.Rule(rule) {
			c.differences = append(c.differences, name+": "+difference.Text)
		}
		switch refused, err := b.put(ctx, false, &site.Request{Query: "lifecycle=", Body: s3xml.NewElement(kept.Name, "", rule).Encode()}); {
		case err != nil:
			return c, err
		case refused != "":
			c.differences = append(c.differences, name+" is left out: "+refused)
		default:
			kept.Children = append(kept.Children, rule)
		}
	}
	if len(kept.Children) > 0 {
		c.doc, c.present = kept.Encode(), sameRules(kept, "ID")
	}
	return c, nil
}

// removeTiers removes the transitions of a rule. Except at AWS, they name remote tiers, which cairn does not have.
func (b *bucketImport) removeTiers(rule *s3xml.Element) (differences []string) {
	for _, action := range []string{"Transition", "NoncurrentVersionTransition"} {
		if tier := rule.Text(action, "StorageClass"); b.product != AWS && rule.Omit(action) && tier != "" {
			differences = append(differences, "objects are not moved to the tier "+tier)
		}
	}
	return differences
}
