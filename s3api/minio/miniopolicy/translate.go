// Package miniopolicy maps MinIO's policies, users, groups and service accounts onto IAM. The import and MinIO's admin
// API both use it, so that they have the same result.
//
// MinIO's policies look like those of AWS, but several parts have another meaning:
//
//   - One action often covers several of AWS. For example, s3:GetObject also reads versions.
//   - In a policy of users, the resource BUCKET/* includes the bucket itself.
//   - A bucket policy applies only to anonymous requests.
//   - Condition keys exist for other actions, and some operators treat missing or several values differently.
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

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

// Translation is a policy for cairn.
type Translation struct {
	Text  string   // "": a bucket policy of which nothing remains
	Notes []string // the differences from the original, as sentences without a full stop
	// Uploads is set if the policy allows uploads.
	Uploads bool

	putsWithoutTags, readsWithoutTags bool
}

// TagNotes returns the permissions for tags that only cairn requires, and that the policy may lack. They are not in
// Notes, because that is common and affects few clients. uploads is whether another policy lets its users upload.
func (t *Translation) TagNotes(uploads bool) (notes []string) {
	if t.putsWithoutTags {
		notes = append(notes, "uploads with tags also need s3:PutObjectTagging in cairn")
	}
	if t.readsWithoutTags && (uploads || t.Uploads) {
		notes = append(notes, "copies of objects with tags also need s3:GetObjectTagging in cairn")
	}
	return notes
}

// statement is a statement of the result.
type statement struct {
	Effect      string
	Principal   map[string][]string `json:",omitempty"`
	Action      []string            `json:",omitempty"`
	NotAction   []string            `json:",omitempty"` // of S3: the resources exclude all others
	Resource    []string            `json:",omitempty"`
	NotResource []string            `json:",omitempty"`
	Condition   conditions          `json:",omitempty"`

	ofList, ofEachBucket bool // it applies to only one of the decisions of ListBuckets
}

func (s *statement) hasActions() bool { return len(s.Action)+len(s.NotAction) > 0 }

// split returns the statement for some actions, and for the others. nil stands for all actions.
func (s statement) split(actions []string) (part, rest statement) {
	part, rest = s, s
	switch {
	case actions == nil:
		rest.Action, rest.NotAction = nil, nil
	case len(s.NotAction) > 0 || slices.Contains(s.Action, "s3:*"):
		part.Action, part.NotAction = difference(actions, s.NotAction), nil
		rest.Action, rest.NotAction = nil, sorted(slices.Concat(s.NotAction, actions))
	default:
		rest.Action = difference(s.Action, actions)
		part.Action = difference(s.Action, rest.Action)
	}
	return part, rest
}

// difference returns the texts of a list that the other one does not have, sorted.
func difference(list, other []string) []string {
	return slices.DeleteFunc(sorted(list), func(s string) bool { return slices.Contains(other, s) })
}

// minioStatement is a statement before its translation.
type minioStatement struct {
	Sid, Effect                              string
	Principal                                json.RawMessage
	Action, NotAction, Resource, NotResource stringList
	Condition                                map[string]map[string]json.RawMessage
}

// stringList is one JSON string or a list of them.
type stringList []string

// UnmarshalJSON implements json.Unmarshaler.
func (l *stringList) UnmarshalJSON(text []byte) error {
	if text[0] != '"' {
		return json.Unmarshal(text, (*[]string)(l))
	}
	*l = make(stringList, 1)
	return json.Unmarshal(text, &(*l)[0])
}

// translator translates one document.
type translator struct {
	bucket string // "": a policy of users
	limit  bool   // it is the policy of a service account
	read   []*minioStatement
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
func Translate(doc []byte) (Translation, error) { return (&translator{}).identity(doc, nil) }

// identity translates a policy that is not a bucket's. ofParent contains the policies that it limits.
func (t *translator) identity(doc []byte, ofParent [][]byte) (Translation, error) {
	if err := t.document(doc); err != nil {
		return Translation{}, err
	}
	t.denyAlternatives(ofParent)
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
	for i := range t.out {
		t.out[i].Condition = t.out[i].Condition.with("StringEqualsIgnoreCase", "aws:PrincipalType", []string{"Anonymous"})
	}
	return t.result()
}

// has reports whether the original has a statement with this effect for one action, but not for the other.
func (t *translator) has(effect, name, other string) bool {
	return slices.ContainsFunc(t.read, func(s *minioStatement) bool { return s.Effect == effect && s.coversOnly(name, other) })
}

// denyAlternatives denies the requests for which MinIO accepts either of two actions, if the policy of a service
// account allows one and its parent's the other. MinIO wants both to allow the same one.
func (t *translator) denyAlternatives(ofParent [][]byte) {
	parent := &translator{}
	for _, doc := range ofParent {
		_ = parent.document(doc) // a user with a malformed policy is disabled
	}
	t.deny = true
	for _, r := range []struct{ other, own, what string }{{"ListBucketVersions", "s3:ListBucketVersions", "versions"}, {"GetBucketLocation", listBuckets, "single buckets"}} {
		if t.has("Allow", "ListBucket", r.other) && parent.has("Allow", r.other, "ListBucket") || t.has("Allow", r.other, "ListBucket") && parent.has("Allow", "ListBucket", r.other) {
			t.out = append(t.out, t.statementFor(scope{patterns: []string{anyBucket}}, statement{Action: []string{r.own}}))
			t.notes = append(t.notes, fmt.Sprintf("it cannot list %s, because its policy and its user's differ in s3:ListBucket and s3:%s", r.what, r.other))
		}
	}
}

func (t *translator) result() (Translation, error) {
	if err := t.check(t.out...); err != nil {
		return Translation{}, iam.Malformed(err)
	}
	lacks := func(action, tags string) bool { return t.has("Allow", action, tags) || t.has("Deny", tags, action) }
	return Translation{
		Text: encode(t.out), Notes: t.notes, Uploads: t.has("Allow", "PutObject", ""),
		putsWithoutTags: lacks("PutObject", "PutObjectTagging"), readsWithoutTags: lacks("GetObject", "GetObjectTagging"),
	}, nil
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

func decodeStrict(text []byte, into any) error {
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
	err = decodeStrict(withoutBOM(doc), &root)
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
		var s minioStatement
		_ = json.Unmarshal(text, &s) // for the effect; strictly reports the errors
		if s.Effect != "Allow" && s.Effect != "Deny" {
			return iam.Malformed(fmt.Errorf("statement %d: Effect must be Allow or Deny", i+1))
		}
		t.number, t.deny = i+1, s.Effect == "Deny"
		err := decodeStrict(text, new(minioStatement))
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
			t.replaceUnsupported(err)
		} else {
			t.read = append(t.read, &s)
			t.statement(&s)
		}
	}
	return nil
}

// replaceUnsupported replaces a whole statement.
func (t *translator) replaceUnsupported(why error) {
	if !t.deny {
		t.note("it is not understood and allows nothing (%v)", why)
		return
	}
	t.note("it is not understood and denies everything (%v)", why)
	if t.bucket == "" {
		t.out = append(t.out, statement{Effect: "Deny", Action: []string{"*"}, Resource: []string{"*"}})
	} else {
		t.out = append(t.out, statement{Effect: "Deny", Principal: wildcardPrincipal(), Action: []string{"s3:*"}, Resource: []string{arnPrefix + t.bucket, arnPrefix + t.bucket + "/*"}})
	}
}

func wildcardPrincipal() map[string][]string { return map[string][]string{"AWS": {"*"}} }

func (t *translator) statement(s *minioStatement) {
	if t.bucket != "" {
		var named struct{ AWS stringList }
		if json.Unmarshal(s.Principal, &named) != nil {
			_ = json.Unmarshal(s.Principal, &named.AWS) // anything else names no caller
		}
		if !slices.Contains(named.AWS, "*") {
			t.note("it is left out, because MinIO applies bucket policies only to anonymous requests, and it does not name them")
			return
		}
	}
	switch others := t.otherActions(s); {
	case len(others) == 0:
	case t.deny || len(s.NotResource) == 0 && !slices.ContainsFunc(s.Resource, isLimited):
		t.add(statement{Effect: s.Effect, Action: others, Resource: []string{"*"}}, s)
	default:
		t.note("administration of single resources is not allowed: grant it with a policy for cairn")
	}
	all := t.isEverything(s)
	if !all && !slices.ContainsFunc(strings.Fields(knownActions), s.covers) {
		return
	}
	sc, main := t.scopeOf(s), statement{Action: []string{"s3:*"}}
	if !all {
		main.Action = t.s3Actions(s)
		t.addBucketList(sc, s)
	}
	// MinIO decides about the ACLs of objects by their bucket.
	if !all || !sc.hasAllObjects() {
		var acls []string
		if all || s.covers("GetBucketPolicy") {
			acls = prefixActions(readObjectACL)
		}
		if _, main = main.split(prefixActions(readObjectACL)); !t.deny {
			_, main = main.split(prefixActions(writeObjectACL))
		} else if all || s.covers("PutBucketPolicy") {
			acls = append(acls, prefixActions(writeObjectACL)...)
		}
		if len(acls) > 0 && len(sc.objects(true).patterns) != len(sc.objects(false).patterns) {
			t.note("cairn cannot match its buckets exactly for the ACLs of objects, so it allows less of those")
		}
		t.add(t.statementFor(sc.objects(t.deny), statement{Action: acls}), s)
	}
	if t.bucket != "" && !t.deny {
		main = t.forAnonymous(sc, main)
	}
	t.add(t.statementFor(sc, main), s)
}

// forAnonymous returns an Allow of a bucket policy without the actions that one of the stores refuses to anonymous
// callers.
func (t *translator) forAnonymous(sc scope, s statement) statement {
	if part, _ := s.split(prefixActions("GetBucketPolicy PutBucketPolicy DeleteBucketPolicy")); part.hasActions() && (sc.not || len(sc.objects(true).patterns) > 0) {
		t.note("cairn does not let anonymous callers read or change the bucket policy")
	}
	part, rest := s.split(prefixActions("PutObjectRetention"))
	if part.hasActions() {
		t.note("anonymous callers cannot upload objects with a retention, because that permission would also let them change it")
	}
	return rest
}

// addBucketList adds the statements for ListBuckets. Without s3:ListAllMyBuckets, MinIO lists the buckets for which a
// user has s3:ListBucket or s3:GetBucketLocation.
func (t *translator) addBucketList(sc scope, s *minioStatement) {
	if t.bucket != "" {
		return
	}
	whole := s.covers("ListAllMyBuckets") && sc.hasList()
	if whole {
		t.add(t.statementFor(scope{patterns: []string{anyBucket}, not: true}, statement{Action: []string{listBuckets}, ofList: true}), s)
	}
	lists, locates := s.covers("ListBucket"), s.covers("GetBucketLocation")
	if !lists && !locates {
		return
	}
	each, exact := sc.buckets()
	if exact = exact || whole; !exact || t.deny && lists != locates {
		t.note("ListBuckets can show fewer buckets in cairn")
	}
	if exact || t.deny {
		t.add(t.statementFor(each, statement{Action: []string{listBuckets}, ofEachBucket: !each.hasList()}), s)
	}
}

// add appends a statement with the conditions of the original, unless it applies to no request.
func (t *translator) add(whole statement, s *minioStatement) {
	if !whole.hasActions() || len(whole.Resource)+len(whole.NotResource) == 0 {
		return
	}
	if whole = t.dropInapplicableActions(whole); whole.hasActions() {
		for _, next := range t.conditions(whole, s) {
			t.join(next)
		}
	}
}

// dropInapplicableActions returns a statement without the actions that do not fit its resources. A bucket policy must
// not have them.
func (t *translator) dropInapplicableActions(s statement) statement {
	if t.bucket != "" {
		s.Action = slices.DeleteFunc(slices.Clone(s.Action), func(action string) bool {
			return t.check(statement{Effect: s.Effect, Principal: s.Principal, Action: []string{action}, Resource: s.Resource, NotResource: s.NotResource}) != nil
		})
	}
	return s
}

// join appends a statement. It joins the previous one if only the actions differ.
func (t *translator) join(next statement) {
	if n := len(t.out) - 1; n >= 0 && len(next.Action) > 0 {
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
