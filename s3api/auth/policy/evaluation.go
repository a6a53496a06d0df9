package policy

import (
	"cmp"
	"strings"
)

const (
	actionBytes   = 96   // enough for most actions
	resourceBytes = 1104 // the longest ARN of an object: 13 bytes, a bucket name of 63, a slash and a key of 1,024
	filledBytes   = 256  // enough for most patterns with the values of their variables
)

// evaluation is the state of a decision. The caller provides the memory for action, resource and value, so that a
// decision allocates nothing.
type evaluation struct {
	stepCounter
	r        *Request
	id       *Identity // nil: the account itself, or an anonymous caller
	owner    string    // of the resource: a canonical user ID
	account  string    // of the caller: a canonical user ID
	itself   bool      // the caller is the account itself
	nobody   bool      // the caller has no account
	action   []byte    // in lower case
	resource []byte    // ARN
	ofS3     bool      // the ARN begins with arnPrefix
	origin   *origin   // nil: the evaluation decides nothing
	named    string    // Request.Named, while policies that grant are evaluated

	number   [numberDigits]byte // of the account, if numbered
	numbered bool
	value    *[1]string // memory for the result of values, until its next call
}

func newEvaluation(id *Identity, owner string, r *Request) evaluation {
	e := evaluation{r: r, id: id, owner: owner, account: r.Principal, named: r.Named}
	if id != nil {
		e.account = id.Account
	}
	e.nobody = e.account == "" || id != nil && id.ARN == ""
	e.itself = !e.nobody && (id == nil || id.Root)
	e.ofS3 = r.Resource == "" || strings.HasPrefix(r.Resource, arnPrefix)
	return e
}

func appendLower(b []byte, s string) []byte {
	for i := range len(s) {
		c := s[i]
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}

// appendARN appends the ARN of the requested resource.
func (r *Request) appendARN(b []byte) []byte {
	if r.Resource != "" {
		return append(b, r.Resource...)
	}
	b = append(append(b, arnPrefix...), r.Bucket...)
	if r.Key != "" || r.AllBelow {
		b = append(append(b, '/'), r.Key...)
	}
	return b
}

// hasNumber reports whether the caller's account has this number.
func (e *evaluation) hasNumber(number string) bool {
	switch {
	case e.account == "":
		return false
	case e.id != nil && e.id.Number != "":
		return e.id.Number == number
	case !e.numbered:
		e.number, e.numbered = accountDigits(e.account), true
	}
	return string(e.number[:]) == number
}

// one returns v as the result of values, or none if it is empty.
func (e *evaluation) one(v string) []string {
	if v == "" {
		return nil
	}
	e.value[0] = v
	return e.value[:]
}

// values returns the values of a condition key, whose name is as keyName returns it. The result is valid until the next
// call.
func (e *evaluation) values(key string) []string {
	if !e.hasKey(key) {
		return nil
	}
	return e.given(key)
}

// given is like values, but also for keys that the action does not have.
func (e *evaluation) given(key string) []string {
	switch key {
	case "aws:resourceaccount", "s3:resourceaccount":
		if e.owner == "" {
			return nil
		}
		return e.one(AccountNumber(e.owner))
	case "aws:principalaccount":
		if e.account == "" {
			return nil
		}
		return e.one(e.accountNumber())
	case "aws:principalarn":
		return e.one(e.principalARN())
	}
	if e.id != nil {
		if v, known := e.ofIdentity(key); known {
			return v
		}
	}
	if e.r.Keys == nil {
		return nil
	}
	if v, known := e.ofOrigin(key); known {
		return v
	}
	return e.r.Keys.Condition(key)
}

func (e *evaluation) accountNumber() string {
	if e.id != nil && e.id.Number != "" {
		return e.id.Number
	}
	return AccountNumber(e.account)
}

// principalARN returns the ARN of the user, or of the role without its session.
func (e *evaluation) principalARN() string {
	switch {
	case e.nobody:
		return ""
	case e.id == nil:
		return "arn:aws:iam::" + AccountNumber(e.account) + ":root"
	case e.id.RoleARN != "":
		return e.id.RoleARN
	}
	return e.id.ARN
}

const principalTag = "aws:principaltag/"

// ofIdentity returns the condition keys that only an identity has. The request cannot override them.
func (e *evaluation) ofIdentity(key string) (values []string, known bool) {
	switch key {
	case "aws:principaltype":
		return e.one(e.id.Type), true
	case "aws:userid":
		return e.one(e.id.UserID), true
	case "aws:username":
		return e.one(cmp.Or(e.id.Username, e.id.Name)), true
	}
	if name, is := strings.CutPrefix(key, principalTag); is {
		for i := len(e.id.Tags) - 1; i >= 0; i-- {
			if t := &e.id.Tags[i]; strings.EqualFold(t.Key, name) {
				e.value[0] = t.Value // may be empty
				return e.value[:], true
			}
		}
		return nil, true
	}
	values, known = e.id.Context[key]
	return values, known
}
