package policy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Limits for a document.
const (
	BytesMax      = 20 << 10 // for a bucket policy, as in S3
	depthMax      = 8
	statementsMax = 1000
)

// Error describes why a document is not a valid policy: MalformedPolicy.
type Error struct {
	Message string
	placed  bool // Message names the line
}

func (e *Error) Error() string { return e.Message }

func bad(format string, args ...any) error { return &Error{Message: fmt.Sprintf(format, args...)} }

// inLine adds a line number to an error, unless the error already has one or the document has only one line (0).
func inLine(err error, line int) error {
	if e, ok := err.(*Error); ok && !e.placed && line > 0 {
		return &Error{fmt.Sprintf("%s (line %d)", e.Message, line), true}
	}
	return err
}

// form is the kind of resource or identity to which a policy belongs. It determines the elements of its statements.
type form uint8

const (
	ofIdentity form = iota // no Principal
	ofBucket
	ofRole // no Resource
	ofKey  // a master key of KMS
)

// Bucket contains the information that is needed to check a bucket policy.
type Bucket struct {
	Name string
	// Principal reports whether a principal of the policy exists. id is as in the policy: for an account, its canonical
	// user ID, its number or the ARN of its root (see IsAccount); for a user, a role or a session of a role, the ARN.
	Principal func(id string) bool
	// IDs maps the ARNs in the policy to the unique IDs of users and roles. An entity with the same name but another ID
	// does not match. An ARN without an ID matches by name.
	IDs map[string]string
}

// Parse parses a bucket policy. Errors: *Error.
func Parse(doc []byte, b Bucket) (*Policy, error) {
	if len(doc) > BytesMax {
		return nil, bad("Policy exceeds the maximum allowed document size of %d bytes", BytesMax)
	}
	p := parser{form: ofBucket, bucket: b, known: actions()}
	return p.document(doc, "the bucket's policy")
}

// ParseIdentity parses a policy for identities: a managed, inline, session or boundary policy. The caller must check
// its length. Errors: *Error.
func ParseIdentity(doc []byte) (*Policy, error) {
	p := parser{form: ofIdentity}
	return p.document(doc, "a policy of who asks")
}

// ParseTrust parses the trust policy of a role, which says which callers are allowed to assume it. The caller must
// check that its principals exist. Errors: *Error.
func ParseTrust(doc []byte) (*Policy, error) {
	p := parser{form: ofRole}
	return p.document(doc, "the role's trust policy")
}

// ParseKey parses the policy of a master key of KMS. Its resource is the key, which * matches. ids is like Bucket.IDs.
// The caller must check that the principals exist. Errors: *Error.
func ParseKey(doc []byte, ids map[string]string) (*Policy, error) {
	p := parser{form: ofKey, bucket: Bucket{IDs: ids}}
	return p.document(doc, "the key's policy")
}

type parser struct {
	form      form
	bucket    Bucket          // for ofBucket; IDs also for ofKey
	known     map[string]bool // for ofBucket: see actions
	operators map[string]operator
	variables bool // ${...} is a variable, as in version 2012-10-17
	doc       []byte
	looked    string // the last text of the document that was checked: the subject of an error
}

// at adds the line number to an error about a member of the document.
func (p *parser) at(err error, m *member) error {
	if err == nil {
		return nil
	}
	from := m.at
	if i := bytes.Index(p.doc[from:], []byte(`"`+p.looked+`"`)); p.looked != "" && i >= 0 {
		from += i
	}
	return inLine(err, lineAt(p.doc, from))
}

// document parses a policy. name is its name in verdicts until Named replaces it.
func (p *parser) document(doc []byte, name string) (*Policy, error) {
	p.doc = bytes.TrimPrefix(doc, []byte("\xef\xbb\xbf"))
	if start := bytes.TrimSpace(p.doc); len(start) == 0 || start[0] != '{' {
		return nil, notJSON(start)
	}
	root, err := decode(p.doc)
	if err != nil {
		return nil, err
	}
	list, err := p.elements(root)
	if err != nil {
		return nil, err
	}
	p.operators = operators()
	out := &Policy{form: p.form}
	sids := map[string]bool{}
	for i, v := range list {
		fields, ok := v.([]member)
		if !ok {
			return nil, bad("Statement %d is no object", i+1)
		}
		s, err := p.statement(fields)
		if err != nil {
			return nil, err
		}
		if s.sid != "" && sids[s.sid] {
			return nil, inLine(bad("Statement IDs (SID) in a single policy must be unique: %s", s.sid), s.text.line)
		}
		if sids[s.sid] = true; s.sid == "" {
			s.sid = strconv.Itoa(i + 1)
		}
		s.sid = "statement " + s.sid
		s.name(name)
		if p.form == ofRole && s.not.principal {
			// Such an Allow would include anonymous callers. Previous cairn versions stored it.
			if out.excepts = true; !s.deny {
				s.not.principal, s.everybody, s.principals, s.services = false, false, nil, nil
			}
		}
		out.statements = append(out.statements, s)
	}
	return out, nil
}

// notJSON returns the error for a document that does not begin like a policy.
func notJSON(start []byte) error {
	why := ""
	switch {
	case len(start) == 0:
		why = ": it is empty"
	case start[0] == '/' || start[0] == '#':
		why = ": JSON has no comments"
	case start[0] != '[' && start[0] != '"' && bytes.IndexByte(start, '{') < 0:
		why = ". To read a file, aws-cli needs file:// before its name"
	}
	return bad("Policies must be valid JSON and the first byte must be '{'%s", why)
}

// elements returns the statements of a document.
func (p *parser) elements(root []member) (list []any, err error) {
	for _, m := range root {
		switch m.name {
		case "Version":
			switch m.value {
			case "2012-10-17":
				p.variables = true
			case "2008-10-17":
			default:
				return nil, p.at(bad("The policy must contain a valid version string: 2012-10-17"), &m)
			}
		case "Id", "ID":
			if _, ok := m.value.(string); !ok {
				return nil, p.at(bad("Id is no text"), &m)
			}
		case "Statement":
			var ok bool
			if list, ok = m.value.([]any); !ok {
				list = []any{m.value}
			}
		default:
			return nil, p.at(bad("Unknown field %s", m.name), &m)
		}
	}
	switch {
	case list != nil && len(list) == 0:
		return nil, bad("Could not parse the policy: Statement is empty!")
	case len(list) == 0:
		return nil, bad("Missing required field Statement")
	case len(list) > statementsMax:
		return nil, bad("More than %d statements", statementsMax)
	}
	return list, nil
}

func (p *parser) statement(fields []member) (s statement, err error) {
	there := map[string]string{} // the elements by name without Not
	if len(fields) > 0 {
		s.text.line = lineAt(p.doc, fields[0].at)
	}
	for _, f := range fields {
		p.looked = ""
		element, not := strings.CutPrefix(f.name, "Not")
		if there[element] != "" {
			return s, p.at(bad("A statement has either %s or Not%s", element, element), &f)
		}
		there[element] = f.name
		switch {
		case f.name == "Sid":
			err = p.sid(&s, f.value)
		case f.name == "Effect":
			if f.value != "Allow" && f.value != "Deny" {
				err = bad("Invalid effect: %v", f.value)
			}
			s.deny = f.value == "Deny"
		case element == "Principal" && p.form != ofIdentity:
			s.not.principal = not
			err = p.principals(&s, f.value)
		case element == "Action":
			s.not.action = not
			s.actions, err = p.actions(f.value)
			s.text.actions, _ = listOf(f.value)
		case element == "Resource" && p.form != ofRole:
			s.not.resource = not
			s.resources, err = p.resources(f.value)
			s.text.resources, _ = listOf(f.value)
		case f.name == "Condition":
			s.conditions, err = p.conditions(f.value)
		case element == "Principal":
			err = bad("Policy document should not specify a principal.")
		case element == "Resource":
			err = bad("Has prohibited field Resource")
		default:
			err = bad("Unknown field %s", f.name)
		}
		if err != nil {
			return s, p.at(err, &f)
		}
	}
	for _, need := range []string{"Effect", "Principal", "Action", "Resource"} {
		if there[need] == "" && !(need == "Principal" && p.form == ofIdentity) && !(need == "Resource" && p.form == ofRole) {
			return s, inLine(bad("Missing required field %s", need), s.text.line)
		}
	}
	s.everybody = s.everybody || p.form == ofIdentity
	return s, inLine(p.fits(&s), s.text.line)
}

func (p *parser) sid(s *statement, v any) error {
	var ok bool
	if s.sid, ok = v.(string); !ok {
		return bad("Sid is no text")
	}
	if p.form == ofIdentity && strings.ContainsFunc(s.sid, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9')
	}) {
		return bad("Statement IDs (SID) must be alpha-numeric. Check that your input satisfies the regular expression [0-9A-Za-z]*")
	}
	return nil
}

func (p *parser) actions(v any) (patterns []string, err error) {
	names, ok := listOf(v)
	if !ok {
		return nil, bad("Policy has invalid action")
	}
	for _, name := range names {
		p.looked = name
		pattern := wildcards(strings.ToLower(name))
		if !p.isAction(pattern) {
			return nil, bad("Policy has invalid action: %s%s", name, suggestAction(name))
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

// isAction reports whether a pattern can match an action that a policy of this form can contain. Identity policies can
// contain actions of all services, including those that cairn does not have.
func (p *parser) isAction(pattern string) bool {
	switch p.form {
	case ofBucket:
		for action := range p.known {
			if match([]byte(pattern), []byte(action)) {
				return true
			}
		}
		return false
	case ofRole:
		return strings.HasPrefix(pattern, "sts:") && len(pattern) > len("sts:")
	case ofKey:
		return strings.HasPrefix(pattern, "kms:") && len(pattern) > len("kms:")
	}
	service, action, _ := strings.Cut(pattern, ":")
	return pattern == string(rune(many)) || service != "" && action != "" && !strings.ContainsFunc(service, func(r rune) bool {
		return !('a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '-')
	})
}

const arnPrefix = "arn:aws:s3:::"

func (p *parser) resources(v any) (patterns []resource, err error) {
	names, ok := listOf(v)
	if !ok {
		return nil, bad("Policy has invalid resource")
	}
	for _, name := range names {
		p.looked = name
		r, ok := p.resource(name)
		if !ok {
			return nil, bad("Policy has invalid resource: %s", name)
		}
		patterns = append(patterns, r)
	}
	return patterns, nil
}

func (p *parser) resource(name string) (r resource, ok bool) {
	rest, ofS3 := strings.CutPrefix(name, arnPrefix)
	r.whole = !ofS3
	r.pattern, ok = p.compile(rest, true)
	switch {
	case !ok:
		return r, false
	case name == "*":
		return r, true
	case p.form == ofBucket:
		bucket, _, _ := strings.Cut(r.pattern, "/")
		return r, ofS3 && (hasVariable(bucket) || match([]byte(bucket), []byte(p.bucket.Name)))
	case ofS3:
		return r, rest != ""
	}
	// Missing parts of an ARN match anything. The service must be a name without wildcards.
	part := strings.SplitN(r.pattern, ":", 6)
	if len(part) < 3 || part[0] != "arn" || part[1] == "" || part[2] == "" || isWild(part[2]) {
		return r, false
	}
	r.pattern += strings.Repeat(":"+string(rune(many)), 6-len(part))
	return r, true
}

// fits returns an error if a statement of a bucket policy contains an action that does not apply to any of its
// resources.
func (p *parser) fits(s *statement) error {
	if p.form != ofBucket || s.not.action || s.not.resource {
		return nil
	}
	bucket, object := false, false
	for _, r := range s.resources {
		wild := strings.IndexByte(r.pattern, many) >= 0 || hasVariable(r.pattern)
		object = object || wild || strings.Contains(r.pattern, "/")
		bucket = bucket || !strings.Contains(r.pattern, "/") || r.pattern[0] == many
	}
	for _, pattern := range s.actions {
		ok := false
		for action, ofObject := range p.known {
			ok = ok || (ofObject && object || !ofObject && bucket) && match([]byte(pattern), []byte(action))
		}
		if !ok {
			return bad("Action does not apply to any resource(s) in statement")
		}
	}
	return nil
}

func (p *parser) conditions(v any) (out []condition, err error) {
	blocks, ok := v.([]member)
	if !ok {
		return nil, bad("Condition is no object")
	}
	for _, block := range blocks {
		name := block.name
		var c condition
		if rest, is := strings.CutPrefix(name, "ForAllValues:"); is {
			c.all, name = true, rest
		} else if rest, is := strings.CutPrefix(name, "ForAnyValue:"); is {
			c.any, name = true, rest
		}
		if rest, is := strings.CutSuffix(name, "IfExists"); is {
			c.ifExists, name = true, rest
		}
		if c.operator, ok = p.operators[name]; !ok || c.test == isNull && (c.ifExists || c.all || c.any) {
			return nil, p.at(bad("Invalid Condition type : %s", block.name), &block)
		}
		keys, ok := block.value.([]member)
		if !ok || len(keys) == 0 {
			return nil, p.at(bad("Condition %s is no object with keys", block.name), &block)
		}
		for _, key := range keys {
			next := c
			if next.key, ok = keyName(key.name, p.form); !ok {
				return nil, p.at(bad("Policy has an invalid condition key, or one that is not implemented: %s", key.name), &key)
			}
			if next.values, err = p.values(c.operator, key.value); err != nil {
				return nil, p.at(err, &key)
			}
			if next.key == "s3:x-amz-copy-source" { // requests have it without the leading slash, which is optional for clients
				for i := range next.values {
					next.values[i].text = strings.TrimPrefix(next.values[i].text, "/")
				}
			}
			out = append(out, next)
		}
	}
	return out, nil
}

func (p *parser) values(op operator, v any) (out []value, err error) {
	list, ok := v.([]any)
	if !ok {
		list = []any{v}
	}
	if len(list) == 0 {
		return nil, bad("A condition without values")
	}
	for _, one := range list {
		var s string
		switch one := one.(type) {
		case string:
			s = one
		case bool:
			s = strconv.FormatBool(one)
		case json.Number:
			s = one.String()
		default:
			return nil, bad("The value of a condition is no text")
		}
		v, ok := p.value(op, s)
		if !ok {
			return nil, bad("Invalid value in a condition: %s", s)
		}
		out = append(out, v)
	}
	return out, nil
}
