package policy

import (
	"slices"
	"strings"
)

// principal is a principal in a statement.
type principal struct {
	kind   principalKind
	id     string
	unique string // for an entity: its unique ID; "": any entity with this ARN matches
}

type principalKind uint8

const (
	accountID     principalKind = iota // canonical user ID
	accountNumber                      // 12 digits
	entity                             // ARN of a user, a role or a session
	provider                           // an identity provider: its ARN, or its host if AWS knows it
)

// names returns how the statement names the caller.
//
// A caller has several names: those of its account, its role and itself. As at AWS, NotPrincipal in a Deny excludes
// only callers of which all names are listed and that have no boundary. In an Allow, it excludes every caller of which
// one name is listed.
func (s *statement) names(e *evaluation) grant {
	switch {
	case e.id != nil && e.id.Service != "":
		return s.namesService(e.id.Service)
	case s.everybody && !s.not.principal:
		return direct
	case s.everybody:
		return ungranted
	case !s.not.principal:
		return e.best(s.principals)
	case s.deny && e.spared(s.principals), !s.deny && e.best(s.principals) != ungranted:
		return ungranted
	}
	return direct
}

// namesService is names for a service. An Allow for everyone does not apply to services, but a Deny for everyone does.
func (s *statement) namesService(service string) grant {
	named := slices.Contains(s.services, service)
	if s.deny && (s.everybody && !s.not.principal || s.not.principal && !named && !s.everybody) || named && !s.not.principal {
		return direct
	}
	return ungranted
}

func (e *evaluation) best(list []principal) (g grant) {
	for i := range list {
		g = max(g, e.as(&list[i]))
	}
	return g
}

// as returns how a principal names the caller.
func (e *evaluation) as(p *principal) grant {
	switch {
	case e.nobody:
		if p.kind == provider && e.id != nil && slices.Contains(e.id.Context["aws:federatedprovider"], p.id) {
			return direct
		}
	case p.kind == accountID && p.id == e.account, p.kind == accountNumber && e.hasNumber(p.id):
		return toAccount
	case p.kind != entity || e.id == nil:
	case p.unique != "":
		return e.asUnique(p)
	case p.id == e.id.ARN:
		return direct
	case p.id == e.id.RoleARN:
		return toRole
	}
	return ungranted
}

// asUnique is as for a user or role that is identified by its unique ID, whatever its current name is.
func (e *evaluation) asUnique(p *principal) grant {
	who, session, _ := strings.Cut(e.id.UserID, ":")
	_, named, ofSession := strings.Cut(p.id, ":assumed-role/")
	switch {
	case who != p.unique, ofSession && !strings.HasSuffix(named, "/"+session):
		return ungranted
	case session != "" && !ofSession:
		return toRole
	}
	return direct
}

// spared reports whether a list contains all names of the caller.
func (e *evaluation) spared(list []principal) bool {
	var account, role, own bool
	for i := range list {
		switch e.as(&list[i]) {
		case toAccount:
			account = true
		case toRole:
			role = true
		case direct:
			own = true
		}
	}
	switch {
	case e.nobody:
		return own
	case e.itself:
		return account
	case e.id.Boundary != nil:
		return false
	}
	return account && own && (role || e.id.RoleARN == "" || e.id.RoleARN == e.id.ARN)
}

func (p *parser) principals(s *statement, v any) error {
	if v == "*" {
		s.everybody = true
		return nil
	}
	kinds, ok := v.([]member)
	if !ok || len(kinds) == 0 {
		return bad("Invalid principal in policy")
	}
	for _, kind := range kinds {
		ids, ok := listOf(kind.value)
		if !ok {
			return bad("Invalid principal in policy")
		}
		for _, id := range ids {
			p.looked = id
			if err := p.principal(s, kind.name, id); err != nil {
				return p.at(err, &kind)
			}
		}
	}
	return nil
}

func (p *parser) principal(s *statement, kind, id string) error {
	switch {
	case kind == "AWS" && id == "*":
		s.everybody = true
		return nil
	case kind == "AWS", kind == "CanonicalUser" && p.form == ofBucket:
		known, ok := parsePrincipal(id)
		if !ok || kind == "CanonicalUser" && known.kind == entity || p.form == ofBucket && (p.bucket.Principal == nil || !p.bucket.Principal(id)) {
			return bad("Invalid principal in policy: %q. Name an account by its canonical user id, which aws s3api list-buckets --query Owner.ID prints, or its number; users and roles by their ARN", id)
		}
		known.unique = p.bucket.IDs[id]
		s.principals = append(s.principals, known)
		return nil
	// These are AWS services. Of these, cairn has only the one that writes access logs.
	case kind == "Service" && strings.Contains(id, ".") && id != "*":
		s.services = append(s.services, id)
		return nil
	case kind == "Federated" && p.form == ofRole && id != "" && !strings.ContainsAny(id, "*?"):
		s.principals = append(s.principals, principal{kind: provider, id: id})
		return nil
	}
	return bad("Invalid principal in policy: %q: %q", kind, id)
}

// parsePrincipal parses an AWS principal of a document. ok is false if no caller can match it.
func parsePrincipal(id string) (p principal, ok bool) {
	if isNumber(id) {
		return principal{kind: accountNumber, id: id}, true
	}
	if !strings.HasPrefix(id, "arn:") {
		return principal{kind: accountID, id: id}, id != "" && !strings.ContainsAny(id, "*?")
	}
	part := strings.SplitN(id, ":", 6)
	if len(part) != 6 || part[1] != "aws" || part[3] != "" || !isNumber(part[4]) || strings.ContainsAny(part[5], "*?") {
		return p, false
	}
	kind, name, _ := strings.Cut(part[5], "/")
	switch part[2] + ":" + kind {
	case "iam:root":
		return principal{kind: accountNumber, id: part[4]}, name == ""
	case "sts:assumed-role":
		role, session, _ := strings.Cut(name, "/")
		return principal{kind: entity, id: id}, role != "" && session != ""
	case "iam:user", "iam:role", "sts:federated-user":
		return principal{kind: entity, id: id}, name != ""
	}
	return p, false
}

// IsAccount reports whether a principal of a policy is the account with a canonical user ID: by that ID, the account's
// number, or the ARN of its root.
func IsAccount(principal, canonicalID string) bool {
	p, ok := parsePrincipal(principal)
	return ok && (p.kind == accountID && p.id == canonicalID || p.kind == accountNumber && p.id == AccountNumber(canonicalID))
}
