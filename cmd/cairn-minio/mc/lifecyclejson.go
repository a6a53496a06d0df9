package mc

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/terminal"
)

// The JSON of lifecycle rules has the names of their XML. A repeated element is a list with its name in the plural.

// lifecycleNames contains the names of elements. JSON may have them in any case.
const lifecycleNames = "Rule ID Status Prefix Filter And Tag Key Value ObjectSizeGreaterThan ObjectSizeLessThan Expiration Days Date " +
	"ExpiredObjectDeleteMarker NoncurrentVersionExpiration NoncurrentDays NewerNoncurrentVersions Transition StorageClass " +
	"NoncurrentVersionTransition AbortIncompleteMultipartUpload DaysAfterInitiation " +
	"ExpiredObjectAllVersions DelMarkerExpiration" // only MinIO has the last two, and the server names the alternative

// elementsOf converts the members of a JSON object. It omits those that ask for nothing, as exports contain them.
func elementsOf(object map[string]any) (all []*s3xml.Element, err error) {
	names := strings.Fields(lifecycleNames)
	for _, key := range sortedKeys(object) {
		values, isList := object[key].([]any)
		if !isList {
			values = []any{object[key]}
		}
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, key) || strings.EqualFold(name+"s", key) })
		if i < 0 {
			return nil, fmt.Errorf("lifecycle rules have no field %q: correct or remove it", key)
		}
		for _, value := range values {
			e := s3xml.NewElement(names[i], "")
			if !hasShapeOf(e.Name, value) {
				return nil, fmt.Errorf("the field %q has a value of the wrong type: compare it with the output of mc ilm rule export", key)
			}
			switch value := value.(type) {
			case nil:
			case map[string]any:
				if e.Children, err = elementsOf(value); err != nil {
					return nil, err
				}
			default:
				e.Value = fmt.Sprint(value)
			}
			if !asksForNothing(e, value) {
				all = append(all, e)
			}
		}
	}
	return all, nil
}

// hasShapeOf reports whether a value has the type of an element. A condition of another type would be lost.
func hasShapeOf(name string, value any) bool {
	parent := name == "Rule" || name == "Filter" || name == "And" || name == "Tag" || strings.HasSuffix(name, "Expiration") ||
		strings.HasSuffix(name, "Transition") || strings.HasPrefix(name, "Abort")
	switch value.(type) {
	case map[string]any:
		return parent
	case string, json.Number:
		return !parent
	case bool:
		return strings.HasPrefix(name, "Expired")
	}
	return value == nil
}

// asksForNothing reports whether an element can be omitted. That must never make a rule select more objects.
func asksForNothing(e *s3xml.Element, value any) bool {
	switch e.Name {
	case "Rule", "Key", "Value", "ObjectSizeLessThan":
		return value == nil
	case "NewerNoncurrentVersions", "ObjectSizeGreaterThan":
		return value == nil || e.Value == "0"
	}
	return len(e.Children) == 0 && (e.Value == "" || value == false)
}

// jsonOf is the reverse of elementsOf.
func jsonOf(e *s3xml.Element) any {
	switch {
	case len(e.Children) > 0:
	case e.Name == "ExpiredObjectDeleteMarker":
		return e.Value == "true"
	case strings.Contains(e.Name, "Days") || strings.HasPrefix(e.Name, "ObjectSize") || e.Name == "NewerNoncurrentVersions":
		return json.Number(e.Value)
	default:
		return e.Value
	}
	object := fields{}
	for _, child := range e.Children {
		switch {
		case child.Name == "Rule" || (child.Name == "Tag" && e.Name == "And") || len(e.All(child.Name)) > 1:
			list, _ := object[child.Name+"s"].([]any)
			object[child.Name+"s"] = append(list, jsonOf(child))
		case len(child.Children) > 0 || child.Value != "" || child.Name == "Value":
			object[child.Name] = jsonOf(child)
		}
	}
	return object
}

func exportRules(c *call) error {
	p, rules, err := c.rules()
	if err != nil {
		return err
	}
	config := jsonOf(s3xml.NewElement(lifecycleRoot, "", rules...))
	if c.Has("json") {
		return c.print(fields{"target": p.String(), "config": config}, "")
	}
	return terminal.NewEncoder(c.Stdout).Encode(config)
}

// parseRules returns the rules of a JSON document.
func parseRules(document string) ([]*s3xml.Element, error) {
	var object map[string]any
	decoder := json.NewDecoder(strings.NewReader(document))
	decoder.UseNumber()
	if err := decoder.Decode(&object); err != nil {
		return nil, fmt.Errorf("the standard input is not a JSON object as from mc ilm rule export: %w", err)
	}
	rules, err := elementsOf(object)
	if err != nil {
		return nil, err
	}
	if len(rules) == 0 || slices.ContainsFunc(rules, func(e *s3xml.Element) bool { return e.Name != "Rule" }) {
		return nil, errors.New(`the JSON needs the form {"Rules":[...]}, with at least one rule; mc ilm rule rm --all --force removes all`)
	}
	for _, rule := range rules {
		normalizeFilter(rule)
	}
	return rules, nil
}

// importRules replaces all rules of a bucket.
func importRules(c *call) error {
	p, err := c.parseBucket(c.Words[0])
	if err != nil {
		return err
	}
	document, err := c.readDocument("-")
	if err != nil {
		return err
	}
	rules, err := parseRules(document)
	if err == nil {
		err = c.saveRules(p, rules)
	}
	if err != nil {
		return err
	}
	return c.print(fields{"target": p.String()}, "Lifecycle configuration imported successfully to `%s`.", p)
}
