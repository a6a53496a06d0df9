package mc

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/cmd/cairn-minio/cmdline"
	s3client "cairn/s3api/client"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/terminal"
)

const lifecycleRoot = "LifecycleConfiguration"

// ruleFlag is a flag that sets one value of a lifecycle rule.
type ruleFlag struct{ flag, parent, element string }

func ruleFlags() []ruleFlag {
	return []ruleFlag{
		{"prefix=", "Filter", "Prefix"},
		{"size-gt=", "Filter", "ObjectSizeGreaterThan"},
		{"size-lt=", "Filter", "ObjectSizeLessThan"},
		{"expire-days|expiry-days=", "Expiration", "Days"},
		{"expiry-date=", "Expiration", "Date"},
		{"expire-delete-marker|expired-object-delete-marker", "Expiration", "ExpiredObjectDeleteMarker"},
		{"transition-days=", "Transition", "Days"},
		{"transition-tier|storage-class|tier=", "Transition", "StorageClass"},
		{"noncurrent-expire-days|noncurrentversion-expiration-days=", "NoncurrentVersionExpiration", "NoncurrentDays"},
		{"noncurrent-expire-newer|newer-noncurrentversions-expiration=", "NoncurrentVersionExpiration", "NewerNoncurrentVersions"},
		{"noncurrent-transition-days|noncurrentversion-transition-days=", "NoncurrentVersionTransition", "NoncurrentDays"},
		{"noncurrent-transition-tier|noncurrentversion-transition-storage-class=", "NoncurrentVersionTransition", "StorageClass"},
	}
}

func lifecycleCommands() []command {
	flags := cmdline.Flags("id= tags= enable disable")
	for _, f := range ruleFlags() {
		flags += cmdline.Flags(" " + f.flag)
	}
	return []command{
		{"ilm rule add|ilm add", "ALIAS/BUCKET[/PREFIX]", flags, addRule},
		{"ilm rule edit|ilm edit", "ALIAS/BUCKET", flags, editRule},
		{"ilm rule list|ilm rule ls|ilm list|ilm ls", "ALIAS/BUCKET", "expiry transition", listRules},
		{"ilm rule remove|ilm rule rm|ilm remove|ilm rm", "ALIAS/BUCKET", "id= all force", removeRules},
		{"ilm rule export|ilm export", "ALIAS/BUCKET", "", exportRules},
		{"ilm rule import|ilm import", "ALIAS/BUCKET", "", importRules},
	}
}

// saveRules replaces the rules of a bucket, and removes the setting if there are none.
func (c *call) saveRules(p location, rules []*s3xml.Element) error {
	if len(rules) == 0 {
		return c.deleteSetting(p, "lifecycle")
	}
	return c.putSetting(p, "lifecycle", string(s3xml.NewElement(lifecycleRoot, "", rules...).Encode()))
}

// rules returns the bucket that the first argument names, and its rules as they are stored.
func (c *call) rules() (location, []*s3xml.Element, error) {
	p, root, err := c.getElement("lifecycle", lifecycleRoot)
	return p, root.All("Rule"), err
}

// addRule replaces a rule with the same ID.
func addRule(c *call) error {
	p, err := c.parseInBucket(c.Words[0])
	if err != nil {
		return err
	}
	id, rule := cmp.Or(c.Value("id"), strings.ToLower(rand.Text())), s3xml.NewElement("Rule", "")
	setValue(rule, id, "ID")
	setValue(rule, "Enabled", "Status")
	setValue(rule, p.key, "Filter", "Prefix")
	if err := c.changeRule(rule); err != nil {
		return err
	}
	if len(rule.Children) == 3 { // only the ID, the status and the filter
		return errors.New("specify what the rule does, as with --expire-days, --noncurrent-expire-days or --expire-delete-marker")
	}
	c.Words[0] = p.alias + "/" + p.bucket
	p, rules, err := c.rules()
	if err != nil && !s3client.HasCode(err, "NoSuchLifecycleConfiguration") {
		return err
	}
	rules = slices.DeleteFunc(rules, func(r *s3xml.Element) bool { return r.Text("ID") == id })
	if err := c.saveRules(p, append(rules, rule)); err != nil {
		return err
	}
	return c.print(fields{"target": p.String(), "id": id}, "Lifecycle configuration rule added with ID `%s` to %s.", id, p)
}

// findRule returns the index of the rule that --id names.
func (c *call) findRule(rules []*s3xml.Element) (int, error) {
	i := slices.IndexFunc(rules, func(r *s3xml.Element) bool { return r.Text("ID") == c.Value("id") })
	if i < 0 || !c.Has("id") {
		return 0, fmt.Errorf("a lifecycle rule with the --id %q was not found: mc ilm rule ls shows the IDs", c.Value("id"))
	}
	return i, nil
}

func editRule(c *call) error {
	p, rules, err := c.rules()
	if err != nil {
		return err
	}
	i, err := c.findRule(rules)
	if err == nil {
		err = c.changeRule(rules[i])
	}
	if err == nil {
		err = c.saveRules(p, rules)
	}
	if err != nil {
		return err
	}
	return c.print(fields{"target": p.String(), "id": c.Value("id")}, "Lifecycle rule `%s` of %s changed.", c.Value("id"), p)
}

func removeRules(c *call) error {
	if c.Has("all") == c.Has("id") || (c.Has("all") && !c.Has("force")) {
		return errors.New("specify either --id, or --all with --force")
	}
	p, rules, err := c.rules()
	if err != nil {
		return err
	}
	var kept []*s3xml.Element
	if c.Has("id") {
		i, err := c.findRule(rules)
		if err != nil {
			return err
		}
		kept = slices.Delete(rules, i, i+1)
	}
	if err := c.saveRules(p, kept); err != nil {
		return err
	}
	result := fields{"target": p.String(), "id": c.Value("id"), "all": c.Has("all")}
	return c.print(result, "Lifecycle rules of %s removed; %d remain.", p, len(kept))
}

// setValue sets the text at a path, and creates the elements on the way.
func setValue(e *s3xml.Element, value string, path ...string) {
	for _, name := range path {
		if e.Find(name) == nil {
			e.Children = append(e.Children, s3xml.NewElement(name, ""))
		}
		e = e.Find(name)
	}
	e.Value = value
}

// takeConditions removes the filter of a rule, in any of its forms, and returns its conditions.
func takeConditions(rule *s3xml.Element) []*s3xml.Element {
	all := rule.All("Prefix")
	for _, filter := range rule.All("Filter") {
		for _, parent := range append(filter.All("And"), filter) {
			all = append(all, parent.Children...)
		}
	}
	rule.Omit("Prefix")
	rule.Omit("Filter")
	return slices.DeleteFunc(all, func(e *s3xml.Element) bool {
		return e.Name == "And" || (e.Name == "Prefix" && e.Value == "") || (e.Name == "Tag" && e.Text("Key")+e.Text("Value") == "")
	})
}

// normalizeFilter gives the filter of a rule the form that S3 requires for its number of conditions.
func normalizeFilter(rule *s3xml.Element) {
	all := takeConditions(rule)
	if len(all) > 1 {
		all = []*s3xml.Element{s3xml.NewElement("And", "", all...)}
	}
	rule.Children = append(rule.Children, s3xml.NewElement("Filter", "", all...))
}

// changeRule sets the values of a rule that the flags name.
func (c *call) changeRule(rule *s3xml.Element) error {
	filter := s3xml.NewElement("Filter", "", takeConditions(rule)...)
	rule.Children = append(rule.Children, filter)
	for _, f := range ruleFlags() {
		name, _, _ := strings.Cut(strings.TrimSuffix(f.flag, "="), "|")
		if !c.Has(name) {
			continue
		}
		value := c.Value(name)
		switch {
		case !strings.HasSuffix(f.flag, "="):
			value = "true"
		case strings.HasPrefix(name, "size-"):
			n, err := parseSize(value)
			if err != nil {
				return fmt.Errorf("--%s: %w", name, err)
			}
			value = strconv.FormatInt(n, 10)
		case f.element == "Date":
			if _, err := time.Parse(time.DateOnly, value); err != nil {
				return fmt.Errorf("--%s is %q: use a date such as 2030-12-31", name, value)
			}
			value += "T00:00:00Z"
		}
		setValue(rule, value, f.parent, f.element)
	}
	if c.Has("tags") {
		tags, err := parseTags(c.Value("tags"))
		if err != nil {
			return err
		}
		filter.Omit("Tag")
		filter.Children = append(filter.Children, tags...)
	}
	switch {
	case c.Has("enable") && c.Has("disable"):
		return errors.New("specify either --enable or --disable")
	case c.Has("enable"):
		setValue(rule, "Enabled", "Status")
	case c.Has("disable"):
		setValue(rule, "Disabled", "Status")
	}
	normalizeFilter(rule)
	return nil
}

// parseTags returns the Tag elements for KEY=VALUE&KEY=VALUE.
func parseTags(text string) (tags []*s3xml.Element, err error) {
	values, err := url.ParseQuery(text)
	if err != nil {
		return nil, fmt.Errorf("invalid tags %q: use KEY=VALUE&KEY=VALUE", text)
	}
	for _, key := range sortedKeys(values) {
		for _, value := range values[key] {
			tags = append(tags, s3xml.NewElement("Tag", "", s3xml.NewElement("Key", key), s3xml.NewElement("Value", value)))
		}
	}
	return tags, nil
}

// listRules prints a table for each kind of action, with the titles and separators that scripts search for.
func listRules(c *call) error {
	if c.Has("json") {
		return exportRules(c)
	}
	_, rules, err := c.rules()
	if err != nil {
		return err
	}
	var text strings.Builder
	for _, action := range []struct{ element, title, columns string }{
		{"Expiration", "Expiration for latest version", "Days:DAYS TO EXPIRE,ExpiredObjectDeleteMarker:EXPIRE DELETEMARKER,Date:DATE"},
		{"NoncurrentVersionExpiration", "Expiration for older versions", "NoncurrentDays:DAYS TO EXPIRE,NewerNoncurrentVersions:KEEP VERSIONS"},
		{"AbortIncompleteMultipartUpload", "Expiration for incomplete uploads", "DaysAfterInitiation:DAYS TO EXPIRE"},
		{"Transition", "Transition for latest version", "Days:DAYS TO TIER,StorageClass:TIER,Date:DATE"},
		{"NoncurrentVersionTransition", "Transition for older versions", "NoncurrentDays:DAYS TO TIER,StorageClass:TIER"},
	} {
		if moves := strings.HasSuffix(action.element, "Transition"); c.Has("expiry") != c.Has("transition") && moves == c.Has("expiry") {
			continue
		}
		rows := ruleRows(rules, action.element, strings.Split(action.columns, ","))
		if len(rows) == 1 {
			continue
		}
		terminal.Fprintf(&text, "%s (%s)\n", action.title, action.element)
		table := tabwriter.NewWriter(&text, 0, 0, 1, ' ', 0)
		for _, row := range rows {
			terminal.Fprintf(table, "│ %s\t│\n", terminal.Join(row, "\t│ "))
		}
		_ = table.Flush() // a builder takes everything
	}
	_, err = terminal.Fprintf(c.Stdout, "%s", terminal.Formatted(text.String()))
	return err
}

// ruleRows returns a heading, and a row for each action of a kind. A column is ELEMENT:HEADING.
func ruleRows(rules []*s3xml.Element, kind string, columns []string) [][]string {
	rows := [][]string{{"ID", "STATUS", "PREFIX", "TAGS"}}
	for _, column := range columns {
		_, heading, _ := strings.Cut(column, ":")
		rows[0] = append(rows[0], heading)
	}
	for _, rule := range rules {
		normalizeFilter(rule)
		filter := cmp.Or(rule.Find("Filter", "And"), rule.Find("Filter"))
		var tags []string
		for _, tag := range filter.All("Tag") {
			tags = append(tags, tag.Text("Key")+"="+tag.Text("Value"))
		}
		for _, action := range rule.All(kind) {
			row := []string{rule.Text("ID"), rule.Text("Status"), cmp.Or(filter.Text("Prefix"), "-"), cmp.Or(strings.Join(tags, "&"), "-")}
			for _, column := range columns {
				element, _, _ := strings.Cut(column, ":")
				row = append(row, cmp.Or(action.Text(element), "-"))
			}
			rows = append(rows, row)
		}
	}
	return rows
}
