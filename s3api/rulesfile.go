package s3api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/proto/metapb"
	"cairn/s3api/wire/s3err"
	"cairn/s3api/wire/s3xml"
	"cairn/storage/base/errs"
	"cairn/storage/base/textfile"
)

// LifecycleRules reads lifecycle rules from a text file (see textfile), without a request but with the checks and
// errors of PutBucketLifecycleConfiguration. It accepts every format that S3, aws-cli and SDKs read or write: XML or
// JSON, with the entire configuration, a document that contains one, or only rules. minimum corresponds to the header
// x-amz-transition-default-minimum-object-size. If it is empty, the value in the JSON applies.
func LifecycleRules(doc []byte, minimum string) (*metapb.LifecycleConfig, error) {
	bad := func(err error) error {
		return fmt.Errorf("this is not a lifecycle configuration: %w", err)
	}
	text, err := textfile.Decode(doc)
	if err != nil {
		return nil, bad(err)
	}
	doc = bytes.TrimSpace([]byte(text))
	isJSON := len(doc) > 0 && (doc[0] == '{' || doc[0] == '[')
	switch {
	case len(doc) == 0:
	case isJSON:
		if syntax := (*json.SyntaxError)(nil); errors.As(json.Unmarshal([]byte(text), new(json.RawMessage)), &syntax) {
			return nil, bad(fmt.Errorf("line %d: %w", textfile.LineOf(text, max(int(syntax.Offset)-1, 0)), syntax))
		}
		said := ""
		if doc, said, err = rulesFromJSON(doc); err != nil {
			return nil, bad(err)
		}
		minimum = cmp.Or(minimum, said)
	case doc[0] == '<':
		doc = wholeRules(doc)
	default:
		return nil, bad(errors.New("it is neither XML nor JSON, which aws-cli prints with --output json"))
	}
	cfg := &metapb.LifecycleConfig{}
	if cfg.VariesByStorageClass, err = minimumSize(minimum); err != nil {
		return nil, err
	}
	cfg.Rules, err = lifecycleRules(doc)
	if e := (*s3err.Error)(nil); isJSON && errors.As(err, &e) && e.Code == s3err.MalformedXML { // AWS's message is about XML
		if syntax := (*s3xml.SyntaxError)(nil); errors.As(err, &syntax) { // its position is not one in the file
			return nil, bad(errors.New(syntax.Detail))
		}
		return nil, bad(errors.New(cmp.Or(e.Explanation(), "a member is missing or has an invalid value")))
	}
	return cfg, err
}

const rulesRoot = "LifecycleConfiguration"

// wholeRules puts rules without a configuration into one. It omits the XML declaration, because the encoding there was
// that of the file.
func wholeRules(doc []byte) []byte {
	if end := bytes.Index(doc, []byte("?>")); end >= 0 && bytes.HasPrefix(doc, []byte("<?xml ")) {
		doc = doc[end+len("?>"):]
	}
	if s3xml.NewReader(doc).Root("Rule") != nil {
		return doc
	}
	return slices.Concat([]byte("<"+rulesRoot+">"), doc, []byte("</"+rulesRoot+">"))
}

// elementOf returns the XML element of a JSON member, and whether it can be repeated, as a list. SDKs name it in the
// plural then.
func elementOf(name string) (element string, many bool) {
	switch name {
	case "Rules", "Transitions", "NoncurrentVersionTransitions", "Tags":
		return name[:len(name)-1], true
	case "Rule", "Transition", "NoncurrentVersionTransition", "Tag":
		return name, true
	}
	return name, false
}

// rulesDepthMax is somewhat more than the nesting depth of a lifecycle configuration.
const rulesDepthMax = 10

// rulesFromJSON converts JSON to the corresponding XML, and does not check whether that is a lifecycle configuration.
// minimum is its setting for objects that are too small to be moved.
func rulesFromJSON(doc []byte) (xml []byte, minimum string, err error) {
	var w s3xml.Writer
	w.Open(rulesRoot)
	if err := rulesMembers(doc, &w, &minimum); err != nil {
		return nil, "", err
	}
	w.Close(rulesRoot)
	return w.B, minimum, nil
}

// rulesMembers writes the rules in doc, which is a rule, a list of rules, or an object that contains rules.
func rulesMembers(doc []byte, w *s3xml.Writer, minimum *string) error {
	var members map[string]json.RawMessage
	if doc[0] == '[' {
		members = map[string]json.RawMessage{"Rules": doc}
	} else if err := json.Unmarshal(doc, &members); err != nil {
		return err
	}
	if _, ok := members["Status"]; ok { // a rule
		members = map[string]json.RawMessage{"Rule": doc}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		var err error
		switch value := members[name]; name {
		case "Rules", "Rule":
			d := json.NewDecoder(bytes.NewReader(value))
			d.UseNumber()
			err = jsonValue(d, w, name, 1, true)
		case rulesRoot: // in the format of aws-cli's --cli-input-json
			if value[0] != '{' {
				return fmt.Errorf("%s has a value that it cannot have", name)
			}
			err = rulesMembers(value, w, minimum)
		case "TransitionDefaultMinimumObjectSize":
			err = json.Unmarshal(value, minimum)
		case "Bucket", "ChecksumAlgorithm", "ExpectedBucketOwner", "ResponseMetadata": // from the request or the response
		default:
			err = fmt.Errorf("unknown member %q", errs.Clip(name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// jsonMembers writes the remaining members of the decoder's current object.
func jsonMembers(d *json.Decoder, w *s3xml.Writer, depth int) error {
	if depth > rulesDepthMax {
		return fmt.Errorf("it is nested too deep: the limit is %d levels", rulesDepthMax)
	}
	for d.More() {
		t, err := d.Token()
		if err != nil {
			return err
		}
		name, _ := t.(string) // the key of a member is always a string
		for i := range len(name) {
			if c := name[i]; !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z') {
				return fmt.Errorf("unknown member %q", errs.Clip(name))
			}
		}
		if name == "" {
			return errors.New("a member without a name")
		}
		if err := jsonValue(d, w, name, depth, true); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}

// jsonValue writes the value of a member, or of one element if the member is a list.
func jsonValue(d *json.Decoder, w *s3xml.Writer, name string, depth int, list bool) error {
	t, err := d.Token()
	if err != nil {
		return err
	}
	element, many := elementOf(name)
	switch v := t.(type) {
	case json.Delim:
		switch {
		case v == '[' && list && many:
			for d.More() {
				if err := jsonValue(d, w, name, depth, false); err != nil {
					return err
				}
			}
			_, err := d.Token()
			return err
		case v == '{' && (!list || element == name):
			w.Open(element)
			err := jsonMembers(d, w, depth+1)
			w.Close(element)
			return err
		}
	case string:
		if element == name {
			if name == "Date" { // Python writes a space between date and time
				v = strings.Replace(v, " ", "T", 1)
			}
			w.Text(name, v)
			return nil
		}
	case json.Number:
		if element == name {
			w.Text(name, v.String())
			return nil
		}
	case bool:
		if element == name {
			w.Bool(name, v)
			return nil
		}
	}
	return fmt.Errorf("%s has a value that it cannot have", name)
}
