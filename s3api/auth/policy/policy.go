// Package policy evaluates AWS policy documents. It has no side effects: the caller provides the
// principal, the request, and the values for conditions.
//
// Parsing rejects everything in a document that this package does not support, instead of ignoring
// it. A statement that cannot be decided, because the value of a condition makes no sense, does not
// match if it allows, and matches if it denies.
//
// Decide evaluates all policies of a request in AWS's order: those of the user, its groups or the
// role, the boundary, the session's, and the resource's. Policies are compiled once, so a decision
// allocates nothing, and a denial can name what was missing and the closest statement. A policy
// that cannot be read denies everything. The tests contain a second evaluator, which follows AWS's
// description directly, and compare the two with random policies.
package policy

// Decision is the result of evaluating policies.
type Decision uint8

// Decisions. An explicit Deny in any policy overrides every Allow.
const (
	None Decision = iota
	Allow
	Deny
)

func (d Decision) String() string { return [...]string{"none", "allow", "deny"}[d] }

// Request describes the action that a caller requests.
type Request struct {
	Principal string // canonical user ID of the calling account if there is no Identity; "": an anonymous caller
	Action    string // as in "s3:GetObject"
	Bucket    string
	Key       string // "" for the bucket itself
	// Resource is the ARN of other resources, such as arn:aws:iam::NUMBER:user/ann. Bucket and Key are then empty.
	Resource string
	// Granted means that an ACL or similar gives the account access. The policies of its users still apply.
	Granted bool
	// Foreign means that another account owns the object. So the bucket's policy can deny access to it, but not allow it.
	Foreign bool
	// Named, if not empty, is how an action must begin in a statement that grants the request, in lower case. Wider
	// patterns such as s3:* then grant nothing. They still count in a Deny, a boundary and a session policy.
	Named string
	// AllBelow means that Key is a prefix, and that the request stands for all versions of all objects with it. An Allow
	// must cover them all, and a Deny counts if it can match any. Keys returns only the tags that they all have.
	AllBelow bool
	// AllListings means that the request also stands for the listings of all longer prefixes than its s3:prefix. A Deny
	// counts if it can match any.
	AllListings bool
	Keys        Keys // nil: the request has no condition keys

	sharesBucket bool // it asks for ShareAction on a bucket: see namesSharing
}

// Keys returns the condition keys of a request, except those of the caller.
type Keys interface {
	// Condition returns the values of a condition key. Its name is in lower case up to the first slash: aws:sourceip,
	// s3:existingobjecttag/Team. It returns none if the request does not have the key.
	Condition(name string) []string
}

// Policy is a compiled document. It does not change after parsing and is safe for concurrent use. The zero value allows
// nothing.
type Policy struct {
	statements []statement
	form       form
	excepts    bool // a role's trust policy has NotPrincipal
}

// Named returns the policy with the name that verdicts use for it: "policy readonly of user ann".
func (p *Policy) Named(name string) *Policy {
	named := &Policy{statements: make([]statement, len(p.statements)), form: p.form}
	copy(named.statements, p.statements)
	for i := range named.statements {
		named.statements[i].name(name)
	}
	return named
}

// Broken replaces a stored policy that can no longer be read. It denies everything.
func Broken() *Policy {
	all := statement{deny: true, everybody: true, actions: []string{string(rune(many))}, damaged: true}
	all.name("a policy")
	return &Policy{statements: []statement{all}}
}

type statement struct {
	sid        string // or "statement 1"
	by         string // how verdicts name it
	deny       bool
	damaged    bool // it replaces a document that cannot be read
	everybody  bool // the principals include "*", or the policy belongs to the caller
	principals []principal
	services   []string // AWS services: logging.s3.amazonaws.com
	not        negated
	actions    []string   // patterns in lower case
	resources  []resource // none: the resource to which the policy belongs
	conditions []condition
	text       texts
}

// texts contains elements as they are in the document, for messages.
type texts struct {
	actions, resources []string
	line               int // line of the statement; 0: the document has only one line
}

// negated marks the elements whose name begins with Not.
type negated struct{ principal, action, resource bool }

// name sets the name of the statement from the name of its policy.
func (s *statement) name(policy string) {
	if s.by = s.sid + " of " + policy; s.damaged {
		s.by = policy + " is damaged"
	}
}

// resource is a pattern of a bucket or bucket/key or, if whole, of an ARN.
type resource struct {
	pattern string
	whole   bool
}

// speaksOf reports whether the statement applies to the action and the resource of a request.
func (s *statement) speaksOf(e *evaluation) bool {
	return s.hasAction(e) && s.hasResource(e) && (!e.r.sharesBucket || s.namesSharing())
}

func (s *statement) hasAction(e *evaluation) bool {
	for _, p := range s.actions {
		if e.match([]byte(p), e.action) {
			return !s.not.action
		}
	}
	return s.not.action
}

func (s *statement) hasResource(e *evaluation) bool {
	if len(s.resources) == 0 {
		return true
	}
	for i := range s.resources {
		if e.is(&s.resources[i], s.deny != s.not.resource) {
			return !s.not.resource
		}
	}
	return s.not.resource
}

// is reports whether a pattern matches the resource of the request. AWS documents only that a star does not match the
// colons of an ARN unless it ends a part. So with wide, a star matches anything, so that no Deny is missed.
func (e *evaluation) is(r *resource, wide bool) bool {
	if e.r.AllBelow {
		return e.coversPrefix(r, wide)
	}
	text := e.resource
	if !r.whole {
		if !e.ofS3 {
			return false
		}
		text = text[len(arnPrefix):]
	}
	if hasVariable(r.pattern) {
		return e.isFilled(r, text, wide)
	}
	if r.whole && !wide {
		return e.matchARN([]byte(r.pattern), text)
	}
	return e.match([]byte(r.pattern), text)
}

func (e *evaluation) isFilled(r *resource, text []byte, wide bool) bool {
	var buf [filledBytes]byte
	pattern, ok := e.fill(buf[:0], r.pattern, len(text))
	switch {
	case !ok:
		return false
	case r.whole && !wide:
		return e.matchARN(pattern, text)
	}
	return e.match(pattern, text)
}

func (s *statement) holds(e *evaluation) bool {
	for i := range s.conditions {
		switch c := &s.conditions[i]; {
		case e.r.AllBelow && c.variesByVersion(e):
			if !s.deny {
				return false
			}
		case e.r.AllListings && s.deny && c.key == "s3:prefix" && c.canHoldBelow(e):
		case !c.holds(e, s.deny) && !(s.deny && c.protects(e)):
			return false
		}
	}
	return true
}
