package settings

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/s3xml"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
)

// destination is the event target of a rule in the old store.
type destination struct {
	arn, name string
	// minioARN is its ARN in MinIO's form, which gives a rule MinIO's meaning. It is empty for a rule of S3.
	minioARN string
	kind     string // with minioARN, such as webhook
}

func destinationOf(rule *s3xml.Element) destination {
	arn := cmp.Or(rule.Text("Queue"), rule.Text("Topic"), rule.Text("CloudFunction"), rule.Name)
	parts := strings.Split(arn, ":")
	if len(parts) == 6 && !strings.HasPrefix(parts[1], "aws") { // arn:minio:sqs:REGION:NAME:KIND, also in MinIO's derivatives
		return destination{arn, parts[4], "arn:minio:sqs:" + strings.Join(parts[3:], ":"), parts[5]}
	}
	return destination{arn: arn, name: parts[len(parts)-1]}
}

// formerImport describes how 0.4.0 imports the same notification rules. It keeps and records those that S3 accepts.
type formerImport struct {
	state   string // its Item.State
	misread bool   // there are rules of MinIO
}

// formerDifference returns what 0.4.0 has not reported about the item, or "".
func (it *Item) formerDifference() string {
	switch {
	case it.agrees():
		return it.Why
	case it.former.misread:
		return "an earlier release has left out MinIO's rules or given them S3's meaning, in which filters such as *.jpg do not match: " +
			"set them again with MinIO's ARNs"
	}
	return ""
}

// convertNotifications keeps the rules that cairn accepts, and for which it has an event target with the same name.
func (b *bucketImport) convertNotifications(ctx context.Context, doc []byte) (c change, err error) {
	const root = "NotificationConfiguration"
	kept, state, former := s3xml.NewElement(root, ""), s3xml.NewElement("Rules", ""), s3xml.NewElement(root, "")
	c.former = &formerImport{}
	for _, rule := range parseElement(doc).Children {
		to := destinationOf(rule)
		target, err := b.cfg.Target(ctx, to.name)
		if errs.Is(err, errs.NotFound) {
			c.differences = append(c.differences, to.missing())
			continue
		} else if err != nil {
			return c, err
		}
		// The state does not depend on what cairn accepts, so that an upgrade is no change in the old store.
		recorded := parseElement(queueRule(rule, b.queueARN(to)).Encode())
		state.Children = append(state.Children, recorded)
		if refused, err := b.put(ctx, false, &site.Request{Query: "notification=", Body: s3xml.NewElement(root, "", recorded).Encode()}); err != nil {
			return c, err
		} else if refused == "" {
			former.Children = append(former.Children, recorded)
		}
		c.former.misread = c.former.misread || to.minioARN != ""
		next, differences, refused := b.convertNotification(rule, to)
		if refused == "" { // together with the earlier rules, which it may overlap
			all := s3xml.NewElement(root, "", append(slices.Clone(kept.Children), next)...)
			if refused, err = b.put(ctx, false, &site.Request{Query: "notification=", Body: all.Encode()}); err != nil {
				return c, err
			}
		}
		if refused != "" {
			c.differences = append(c.differences, fmt.Sprintf("the rule for %s is left out: %s", to.arn, refused))
			continue
		}
		kept.Children = append(kept.Children, next)
		for _, difference := range append(differences, to.formatDifference(target)) {
			if text := fmt.Sprintf("the rule for %s: %s", to.arn, difference); difference != "" && !slices.Contains(c.differences, text) {
				c.differences = append(c.differences, text)
			}
		}
	}
	if len(kept.Children) > 0 {
		c.doc, c.present = kept.Encode(), sameRules(kept, "Id")
	}
	if len(state.Children) > 0 {
		c.state = s3xml.NewElement(root, "", state).Encode() // nested, so that it never equals a former state
	}
	if len(former.Children) > 0 {
		c.former.state = hashOf([]byte(canonical(former)))
	}
	return c, nil
}

// convertNotification returns a rule for cairn, or why there is none. Differences can be empty.
func (b *bucketImport) convertNotification(rule *s3xml.Element, to destination) (next *s3xml.Element, differences []string, refused string) {
	filters := rule.Find("Filter", "S3Key")
	filters.OmitIf("FilterRule", func(f *s3xml.Element) bool { return f.Text("Value") == "" }) // cairn does not store these
	if to.minioARN == "" {
		return queueRule(rule, b.queueARN(to)), nil, ""
	}
	rule.OmitIf("Event", func(event *s3xml.Element) bool {
		accepted, difference := notification.MinIOEventDifference(event.Value)
		differences = append(differences, difference)
		return !accepted
	})
	if rule.Find("Event") == nil && len(differences) > 0 {
		return nil, nil, strings.Join(differences, ", ")
	}
	return queueRule(rule, to.minioARN), differences, ""
}

func (b *bucketImport) queueARN(to destination) string {
	return "arn:aws:sqs:us-east-1:" + policy.AccountNumber(b.cfg.Account) + ":" + to.name
}

// queueRule returns a rule with the ID, events and filter of another one.
func queueRule(rule *s3xml.Element, arn string) *s3xml.Element {
	next := s3xml.NewElement("QueueConfiguration", "", s3xml.NewElement("Queue", arn))
	for _, part := range rule.Children {
		if (part.Name == "Id" || part.Name == "Event" || part.Name == "Filter") && canonical(part) != "" {
			next.Children = append(next.Children, part)
		}
	}
	return next
}

// missing returns the report for a rule whose target cairn does not have.
func (d destination) missing() string {
	command := "cairn events target add NAME KIND"
	if d.minioARN != "" {
		command += " --minio-format"
	}
	return fmt.Sprintf("the rule for %s is left out, because cairn has no event target %s: add it with '%s'", d.arn, d.name, command)
}

// formatDifference returns how the messages of cairn's target differ from those of the old store, or "".
func (d destination) formatDifference(t *metapb.SysTarget) string {
	switch {
	case d.minioARN == "" && (t.MinioFormat || t.CloudEvents):
		return "the event target does not send S3's message format: add it again with --replace, and without --cloudevents and --minio-format"
	case d.minioARN == "":
		return ""
	case slices.Contains([]string{"redis", "postgresql", "mysql", "elasticsearch"}, d.kind):
		return "cairn does not store events in the format that MinIO uses for " + d.kind + ": adapt the programs that read them"
	case !t.MinioFormat:
		return "the event target does not send MinIO's message format: add it again with --replace --minio-format"
	}
	return ""
}
