// Package miniopolicy maps MinIO's policies, users, groups and service accounts onto IAM. The import and MinIO's admin
// API both use it, so that they have the same result.
//
// MinIO's policies look like those of AWS, but several parts have another meaning:
//
//   - One action often covers several of AWS. For example, s3:GetObject also reads versions.
//   - The resource BUCKET/* includes the bucket itself.
//   - A bucket policy applies only to anonymous requests.
//   - admin: and kms: actions have no resource, and aws:userid is the user's name.
//
// A translation never allows more than the original. If a part of a statement is not understood, an Allow loses what
// depends on that part, and a Deny applies regardless of it. Each such change has a note.
package miniopolicy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/s3api/iam"
	"cairn/s3api/policy"
)

// Translation is a policy for cairn.
type Translation struct {
	Text  string   // "": a bucket policy of which nothing remains
	Notes []string // the differences from the original, as sentences without a full stop
	// PutsWithoutTags is set if the policy allows uploads, but not setting tags. MinIO then accepts tags in an upload, and
	// cairn does not. It is not in Notes, because it is common and affects few clients.
	PutsWithoutTags bool
}

// statement is a statement of the result.
type statement struct {
	Effect      string
	Principal   map[string][]string `json:",omitempty"`
	Action      []string
	Resource    []string   `json:",omitempty"`
	NotResource []string   `json:",omitempty"`
	Condition   conditions `json:",omitempty"`
}

// original is a statement of MinIO.
type original struct {
	Sid, Effect                              string
	Principal                                json.RawMessage
	Action, NotAction, Resource, NotResource texts
	Condition                                map[string]map[string]json.RawMessage
}

// texts is one JSON string or a list of them.
type texts []string

// UnmarshalJSON implements json.Unmarshaler.
func (l *texts) UnmarshalJSON(text []byte) error {
	if text[0] != '"' {
		return json.Unmarshal(text, (*[]string)(l))
	}
	*l = make(texts, 1)
	return json.Unmarshal(text, &(*l)[0])
}

// translator translates one document.
type translator struct {
	bucket string // "": a policy of users
	out    []statement
	notes  []string
	number int  // of the current statement
	deny   bool // the effect of the current statement
}

func (t *translator) note(format string, args ...any) {
	if text := fmt.Sprintf("statement %d: ", t.number) + fmt.Sprintf(format, args...); !slices.Contains(t.notes, text) {
		t.notes = append(t.notes, text)
	}
}

// Translate translates a policy of users, groups or service accounts. MalformedPolicyDocument (see iam.Refusal): the
// document is not a policy at all.
func Translate(doc []byte) (Translation, error) {
	t := &translator{}
	if err := t.document(doc); err != nil {
		return Translation{}, err
	}
	if len(t.out) == 0 { // a policy needs a statement, and this action needs no permission
		t.out = []statement{{Effect: "Allow", Action: []string{"sts:GetCallerIdentity"}, Resource: []string{"*"}}}
	}
	return t.result()
}

// TranslateBucket translates the policy of a bucket. Its errors are those of Translate.
func TranslateBucket(bucket string, doc []byte) (Translation, error) {
	t := &translator{bucket: bucket}
	if err := t.document(doc); err != nil || len(t.out) == 0 {
		return Translation{Notes: t.notes}, err
	}
	// Without a Deny, users gain only what they could do anonymously, and the policy stays as tools recognize it.
	if slices.ContainsFunc(t.out, func(s statement) bool { return s.Effect == "Deny" }) {
		for i := range t.out {
			t.out[i].Condition = t.out[i].Condition.with("StringEqualsIgnoreCase", "aws:PrincipalType", []string{"Anonymous"})
		}
	}
	return t.result()
}

func (t *translator) result() (Translation, error) {
	if err := t.check(t.out...); err != nil {
		return Translation{}, iam.Malformed(err)
	}
	allows := func(action string) bool {
		return slices.ContainsFunc(t.out, func(s statement) bool { return s.Effect == "Allow" && slices.Contains(s.Action, action) })
	}
	return Translation{encode(t.out), t.notes, allows("s3:PutObject") && !allows("s3:PutObjectTagging")}, nil
}

func encode(list []statement) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(struct { // cannot fail for texts
		Version   string
		Statement []statement
	}{"2012-10-17", list})
	return strings.TrimSpace(b.String())
}

// check returns why cairn would reject a policy with these statements, or nil.
func (t *translator) check(list ...statement) (err error) {
	var p *policy.Policy
	if text := []byte(encode(list)); t.bucket == "" {
		p, err = policy.ParseIdentity(text)
	} else {
		p, err = policy.Parse(text, policy.Bucket{Name: t.bucket})
	}
	if err != nil {
		return err
	}
	return p.Unsupported()
}

func strictly(text []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if len(bytes.TrimSpace(text[d.InputOffset():])) > 0 {
		return fmt.Errorf("text follows the document")
	}
	return nil
}

// statements returns the statements of a document, and whether it names a version.
func statements(doc []byte) (list []json.RawMessage, versioned bool, err error) {
	if len(doc) > iam.AdoptedPolicyMax {
		return nil, false, iam.Malformed(fmt.Errorf("the policy has more than %d bytes", iam.AdoptedPolicyMax))
	}
	var root struct {
		Version, ID string
		Statement   json.RawMessage
	}
	err = strictly(withoutBOM(doc), &root)
	switch {
	case err != nil:
	case root.Version != "" && root.Version != "2012-10-17":
		err = fmt.Errorf("its version must be 2012-10-17")
	case bytes.HasPrefix(root.Statement, []byte("{")):
		list = append(list, root.Statement)
	case len(root.Statement) > 0:
		err = json.Unmarshal(root.Statement, &list)
	}
	if err != nil {
		return nil, false, iam.Malformed(fmt.Errorf("the policy is not valid: %w", err))
	}
	return list, root.Version != "", nil
}

func withoutBOM(doc []byte) []byte { return bytes.TrimPrefix(doc, []byte("\xef\xbb\xbf")) }

// isBlank reports whether a document stands for no policy, as MinIO writes it for a service account without a limit.
func isBlank(doc []byte) bool {
	list, versioned, err := statements(doc)
	return len(bytes.TrimSpace(doc)) == 0 || err == nil && len(list) == 0 && !versioned
}

func (t *translator) document(doc []byte) error {
	list, _, err := statements(doc)
	if err != nil {
		return err
	}
	for i, text := range list {
		var s original
		_ = json.Unmarshal(text, &s) // for the effect; strictly reports the errors
		if s.Effect != "Allow" && s.Effect != "Deny" {
			return iam.Malformed(fmt.Errorf("statement %d: Effect must be Allow or Deny", i+1))
		}
		t.number, t.deny = i+1, s.Effect == "Deny"
		err := strictly(text, new(original))
		switch {
		case err != nil:
		case (len(s.Action) == 0) == (len(s.NotAction) == 0):
			err = fmt.Errorf("it needs either Action or NotAction")
		case len(s.Resource) > 0 && len(s.NotResource) > 0:
			err = fmt.Errorf("it has both Resource and NotResource")
		case t.bucket == "" && len(s.Principal) > 0:
			err = fmt.Errorf("a policy of users has no Principal")
		}
		if err != nil {
			t.notUnderstood(err)
		} else {
			t.statement(&s)
		}
	}
	return nil
}

// notUnderstood replaces a whole statement.
func (t *translator) notUnderstood(why error) {
	if !t.deny {
		t.note("it is not understood and allows nothing (%v)", why)
		return
	}
	t.note("it is not understood and denies everything (%v)", why)
	if t.bucket == "" {
		t.out = append(t.out, statement{Effect: "Deny", Action: []string{"*"}, Resource: []string{"*"}})
	} else {
		t.out = append(t.out, statement{Effect: "Deny", Principal: everybody(), Action: []string{"s3:*"}, Resource: []string{arnPrefix + t.bucket, arnPrefix + t.bucket + "/*"}})
	}
}

func everybody() map[string][]string { return map[string][]string{"AWS": {"*"}} }

func (t *translator) statement(s *original) {
	base := statement{Effect: s.Effect}
	if t.bucket != "" {
		var named struct{ AWS texts }
		if json.Unmarshal(s.Principal, &named) != nil {
			_ = json.Unmarshal(s.Principal, &named.AWS) // anything else names no caller
		}
		if !slices.Contains(named.AWS, "*") {
			t.note("it is left out, because MinIO applies bucket policies only to anonymous requests, and it does not name them")
			return
		}
		base.Principal = everybody()
	}
	s3, others := t.actions(s)
	if len(others) > 0 {
		admin := base
		admin.Action, admin.Resource = others, []string{"*"}
		if t.deny || len(s.NotResource) == 0 && !slices.ContainsFunc(s.Resource, isLimited) {
			t.add(admin, s)
		} else {
			t.note("administration of single resources is not allowed: grant it with a policy for cairn")
		}
	}
	if base.Action = s3; len(s3) == 0 || !t.resources(&base, s) {
		return
	}
	if t.bucket == "" {
		t.add(base, s)
		return
	}
	// In a bucket policy, each action must fit the resources and support the conditions.
	for _, action := range s3 {
		one := base
		if one.Action = []string{action}; t.check(one) == nil {
			t.add(one, s)
		}
	}
}

// add appends a statement with the conditions of the original. It joins the previous statement if only the actions
// differ.
func (t *translator) add(next statement, s *original) {
	if !t.conditions(&next, s) {
		return
	}
	if n := len(t.out) - 1; n >= 0 {
		last := t.out[n]
		if last.Action = next.Action; encode([]statement{last}) == encode([]statement{next}) {
			t.out[n].Action = sorted(append(t.out[n].Action, next.Action...))
			return
		}
	}
	t.out = append(t.out, next)
}

// sorted orders a list and removes duplicates. MinIO returns lists in any order, and equal policies must have equal
// translations.
func sorted(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

func keysOf[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
