package mc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"cairn/cmd/cairn-minio/client"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/terminal"
)

const notificationRoot = "NotificationConfiguration"

// eventRule is a rule of a bucket's notification configuration.
type eventRule struct {
	arn, prefix, suffix string
	events              []string
}

func eventRuleOf(e *s3xml.Element) eventRule {
	r := eventRule{arn: cmp.Or(e.Text("Queue"), e.Text("Topic"), e.Text("CloudFunction"))}
	for _, event := range e.All("Event") {
		r.events = append(r.events, event.Value)
	}
	for _, filter := range e.Find("Filter", "S3Key").All("FilterRule") {
		if strings.EqualFold(filter.Text("Name"), "prefix") {
			r.prefix = filter.Text("Value")
		} else {
			r.suffix = filter.Text("Value")
		}
	}
	return r
}

func (r eventRule) equals(other eventRule) bool {
	return r.arn == other.arn && r.prefix == other.prefix && r.suffix == other.suffix &&
		slices.Equal(slices.Sorted(slices.Values(r.events)), slices.Sorted(slices.Values(other.events)))
}

func (r eventRule) element() *s3xml.Element {
	kind := "Queue"
	if strings.Contains(r.arn, ":sns:") {
		kind = "Topic"
	} else if strings.Contains(r.arn, ":lambda:") {
		kind = "CloudFunction"
	}
	e, key := s3xml.NewElement(kind+"Configuration", "", s3xml.NewElement(kind, r.arn)), s3xml.NewElement("S3Key", "")
	for _, event := range r.events {
		e.Children = append(e.Children, s3xml.NewElement("Event", event))
	}
	for _, filter := range [][2]string{{"prefix", r.prefix}, {"suffix", r.suffix}} {
		if filter[1] != "" {
			name, value := s3xml.NewElement("Name", filter[0]), s3xml.NewElement("Value", filter[1])
			key.Children = append(key.Children, s3xml.NewElement("FilterRule", "", name, value))
		}
	}
	if len(key.Children) > 0 {
		e.Children = append(e.Children, s3xml.NewElement("Filter", "", key))
	}
	return e
}

// namedEventRule returns the rule that the ARN in the second argument and the flags describe.
func (c *call) namedEventRule() (eventRule, error) {
	r := eventRule{arn: c.Words[1], prefix: c.Value("prefix"), suffix: c.Value("suffix")}
	families := map[string]string{"put": "s3:ObjectCreated:*", "delete": "s3:ObjectRemoved:*", "replica": "s3:Replication:*",
		"ilm": "s3:ObjectRestore:* s3:ObjectTransition:*"}
	for name := range strings.SplitSeq(cmp.Or(c.Value("event"), "put,delete"), ",") {
		if families[name] == "" {
			return r, fmt.Errorf("cairn has no events of the kind %q: use put, delete, ilm or replica. 'cairn audit start' records reads", name)
		}
		r.events = append(r.events, strings.Fields(families[name])...)
	}
	return r, nil
}

// saveEventRules does not let the server test the targets: init containers often run before the receiver.
func (c *call) saveEventRules(p location, root *s3xml.Element) error {
	return p.server.Do(c.ctx, client.Request{Method: "PUT", Path: p.bucket, Query: client.Map{"notification": ""}, Body: root.Encode(),
		Header: client.Map{"X-Amz-Skip-Destination-Validation": "true"}})
}

func addEventRule(c *call) error {
	r, err := c.namedEventRule()
	if err != nil {
		return err
	}
	p, root, err := c.getElement("notification", notificationRoot)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(root.Children, func(e *s3xml.Element) bool { return eventRuleOf(e).equals(r) }) {
		root.Children = append(root.Children, r.element())
		err = c.saveEventRules(p, root)
	} else if !c.Has("ignore-existing") {
		err = errors.New("the rule already exists, so the two would be overlapping; --ignore-existing accepts that")
	}
	if err != nil {
		return err
	}
	if !c.Has("event") {
		terminal.Fprintf(c.Stderr, "mc: the rule has the events put and delete, because cairn has none for reads\n")
	}
	return c.print(fields{"arn": r.arn, "event": r.events, "prefix": r.prefix, "suffix": r.suffix}, "Successfully added %s", r.arn)
}

func listEventRules(c *call) error {
	_, root, err := c.getElement("notification", notificationRoot)
	if err != nil {
		return err
	}
	for _, e := range root.Children {
		r, filter := eventRuleOf(e), ""
		if r.arn == "" || (len(c.Words) > 1 && r.arn != c.Words[1]) {
			continue
		}
		if r.prefix != "" {
			filter += `prefix="` + r.prefix + `"`
		}
		if r.suffix != "" {
			filter += `suffix="` + r.suffix + `"`
		}
		err = cmp.Or(err, c.print(fields{"id": e.Text("Id"), "arn": r.arn, "event": r.events, "prefix": r.prefix, "suffix": r.suffix},
			"%s   %s   Filter: %s", r.arn, strings.Join(r.events, ","), filter))
	}
	return err
}

// removeEventRules removes the rules of an ARN, or with flags the one that they describe, or with only --force all.
func removeEventRules(c *call) error {
	exact := c.Has("event") || c.Has("prefix") || c.Has("suffix")
	if len(c.Words) == 1 && (exact || !c.Has("force")) {
		return errors.New("specify an ARN, or only --force to remove all rules")
	}
	p, root, err := c.getElement("notification", notificationRoot)
	if err != nil {
		return err
	}
	var kept []*s3xml.Element
	if len(c.Words) > 1 {
		named, err := c.namedEventRule()
		if err != nil {
			return err
		}
		kept = slices.DeleteFunc(slices.Clone(root.Children), func(e *s3xml.Element) bool {
			r := eventRuleOf(e)
			return r.equals(named) || (!exact && r.arn == named.arn)
		})
		if len(kept) == len(root.Children) {
			return errors.New("no notification configuration matched: mc event ls shows the rules")
		}
	}
	if err := c.saveEventRules(p, s3xml.NewElement(notificationRoot, "", kept...)); err != nil {
		return err
	}
	return c.print(fields{"arn": cmp.Or(c.Words[1:]...)}, "Successfully removed %s", cmp.Or(c.Words[1:]...))
}
