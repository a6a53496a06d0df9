package policy

import (
	"slices"
	"strings"
)

// Verdict is the combined result of all policies for a request.
type Verdict struct {
	Allowed    bool
	Decided    Decision // Deny: a statement denies it; Allow: it is allowed; None: no statement allows it
	OfResource bool     // the resource's own policy allows it to the caller or its account
	By         string   // the reason as text: the statement and policy that decided, or what was missing
}

// Decide decides whether id is allowed to do what r describes. owner is the canonical user ID of the account that owns
// the resource. ofResource is the policy of the resource, or nil: a bucket policy, the trust policy of a role, or a key
// policy. Without id, the caller is the account r.Principal itself, or anonymous if r.Principal is "".
//
// Decide follows AWS's order of evaluation:
//
//   - A Deny in any policy is final.
//   - The account itself is allowed to do everything with its own resources.
//   - Other callers of the same account need an Allow of their own policies or of the resource's policy.
//   - Callers of another account need both.
//   - Boundaries and session policies limit what the caller's own policies allow, and what the resource's policy allows
//     to a role. They do not limit what the resource's policy allows to the user or session by name, or to everyone.
//   - If the resource's policy names an account, the policies of its users decide.
//   - A role can be assumed only by callers that its trust policy allows.
//
// Service accounts, federated users and share links are also limited by their source: see derived.go. Forwarding headers
// can take access away: see forwarded.go.
func Decide(id *Identity, owner string, ofResource *Policy, r *Request) Verdict {
	v, within := decide(id, owner, ofResource, r)
	if id == nil || v.Decided == Deny {
		return v
	}
	if !id.Expires.IsZero() && CreatesCredentials(r.Action) && r.Resource != id.ARN {
		return Verdict{Decided: Deny, By: "the expiry of the service account, which the credentials of other users would outlive"}
	}
	if id.Parent != nil {
		v = id.inherit(v, within, Decide(id.Parent, owner, ofResource, r))
	}
	if v.Allowed && !id.Linked.IsZero() {
		if by, denied := sharingDenied(id, owner, r); denied {
			return Verdict{Decided: Deny, By: by + ", which denies " + ShareAction}
		}
	}
	return v
}

// decideFrom is decide for one origin of the request.
func decideFrom(from *origin, id *Identity, owner string, ofResource *Policy, r *Request) (v Verdict, within bool) {
	var action [actionBytes]byte
	var arn [resourceBytes]byte
	var value [1]string
	e := newEvaluation(id, owner, r)
	e.value, e.origin = &value, from
	e.action, e.resource = appendLower(action[:0], r.Action), r.appendARN(arn[:0])
	var given answer
	if ofResource != nil {
		given = e.ask(ofResource)
		if r.Foreign && !given.denied {
			given = answer{}
		}
	}
	own := e.own()
	if e.exhausted() {
		return Verdict{Decided: Deny, By: tooMuchWork}, false
	}
	for _, a := range [...]*answer{&given, &own.rights, &own.boundary, &own.session} {
		if a.denied {
			return Verdict{Decided: Deny, By: a.by}, false
		}
	}
	byPolicy := given.grant != ungranted
	if !byPolicy && r.Granted {
		given = answer{grant: toAccount, by: "what its owner grants"}
	}
	if given.grant == direct && id != nil && id.isOwnSession() && own.session.grant == ungranted {
		given.grant = toRole // the session has its user's ARN, but a grant to the user must not bypass the session policy
	}
	by := own.rights.by
	if given.grant != ungranted {
		by = given.by
	}
	if !e.allows(given.grant, &own, ofResource != nil && ofResource.decidesAlone()) {
		return Verdict{By: e.missing(ofResource, &given, &own)}, own.within()
	}
	return Verdict{Allowed: true, Decided: Allow, OfResource: byPolicy, By: by}, own.within()
}

// decidesAlone reports whether everything that the policy does not allow is denied, even to the account that owns the
// resource. This applies to roles and keys.
func (p *Policy) decidesAlone() bool { return p.form == ofRole || p.form == ofKey }

// allows combines the results of policies that do not deny the request.
func (e *evaluation) allows(given grant, own *ownAnswers, trusts bool) bool {
	within := own.within()
	able := within && own.rights.grant != ungranted
	switch {
	case e.nobody:
		return given != ungranted
	case e.account != e.owner:
		return given != ungranted && able
	case given == direct, given == toRole && within:
		return true
	}
	return able && (given != ungranted || !trusts)
}

// grant is the kind of principal that a statement names. The higher the value, the fewer other policies must allow the
// request.
type grant uint8

const (
	ungranted grant = iota
	toAccount       // the caller's own policies must allow it, too
	toRole          // boundary and session policies must allow it, too
	direct          // to the user, to the session or to everyone
)

// answer is the result of one policy for a request.
type answer struct {
	denied bool
	grant  grant
	by     string // name of the statement
}

// ask evaluates one policy. It returns the first Deny. Otherwise, it returns the Allow that depends least on other
// policies.
func (e *evaluation) ask(p *Policy) (a answer) {
	for i := range p.statements {
		s := &p.statements[i]
		if !s.deny && (a.grant == direct || e.named != "" && !s.spells(e.named)) || !s.speaksOf(e) {
			continue
		}
		g := s.names(e)
		if g == ungranted || !s.deny && g <= a.grant || !s.holds(e) {
			continue
		}
		if s.deny {
			return answer{denied: true, by: s.by}
		}
		a = answer{grant: g, by: s.by}
	}
	return a
}

// spells reports whether one of the statement's actions begins with prefix.
func (s *statement) spells(prefix string) bool {
	return !s.not.action && slices.ContainsFunc(s.actions, func(a string) bool { return strings.HasPrefix(a, prefix) })
}

// askAll evaluates several policies, any of which can allow the request.
func (e *evaluation) askAll(list []*Policy) (a answer) {
	for _, p := range list {
		switch one := e.ask(p); {
		case one.denied:
			return one
		case a.grant == ungranted:
			a = one
		}
	}
	return a
}

// ownAnswers contains the results of the caller's own policies.
type ownAnswers struct{ rights, boundary, session answer }

func (own *ownAnswers) within() bool {
	return own.boundary.grant != ungranted && own.session.grant != ungranted
}

func (e *evaluation) own() (own ownAnswers) {
	unlimited := answer{grant: direct, by: "the account itself"}
	own.boundary, own.session = unlimited, unlimited
	if e.itself {
		own.rights = unlimited
	}
	if e.id == nil {
		return own
	}
	if !e.itself {
		own.rights = e.askAll(e.id.Policies)
	}
	e.named = "" // the other policies only limit
	if e.id.Boundary != nil {
		own.boundary = e.ask(e.id.Boundary)
	}
	for _, p := range e.id.Limits {
		if a := e.ask(p); !own.boundary.denied && a.grant == ungranted {
			own.boundary = a
		}
	}
	if e.id.Session != nil {
		own.session = e.askAll(e.id.Session)
	}
	return own
}
