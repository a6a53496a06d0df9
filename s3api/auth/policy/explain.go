package policy

import "strings"

// missing describes why no statement allows the request, and which statement comes closest. It runs only for denied
// requests, because it is expensive.
func (e *evaluation) missing(ofResource *Policy, given *answer, own *ownAnswers) string {
	what := e.r.Action
	if on := e.subject(); on != "" {
		what += " on " + on
	}
	why := "no statement allows " + what
	var near []*Policy
	switch elsewhere := e.account != e.owner; {
	case given.grant == ungranted && ofResource != nil && ofResource.form == ofRole:
		why = "the role's trust policy does not allow " + what
	case given.grant == ungranted && ofResource != nil && ofResource.form == ofKey:
		why = "the key's policy does not allow " + what
	case given.grant == ungranted && elsewhere && !e.nobody:
		why = "it belongs to another account, and nothing there allows " + what
	case e.nobody:
	case own.rights.grant == ungranted:
		if given.grant != ungranted {
			why += ": " + given.by + " leaves it to the account, whose users need a policy of their own"
		}
		near = e.id.Policies
	case own.boundary.grant == ungranted && (e.id.Boundary == nil || e.ask(e.id.Boundary).grant != ungranted):
		return "the limits of the service account do not allow " + what + e.nearest(e.id.Limits)
	case own.boundary.grant == ungranted:
		return "the permission boundary does not allow " + what + e.nearest([]*Policy{e.id.Boundary})
	case own.session.grant == ungranted:
		return "what the session was limited to does not allow " + what + e.nearest(e.id.Session)
	}
	if ofResource != nil && given.grant == ungranted {
		near = append(near[:len(near):len(near)], ofResource)
	}
	return why + e.nearest(near)
}

// subject returns the readable name of the requested resource.
func (e *evaluation) subject() string {
	switch {
	case e.r.Resource != "":
		return e.r.Resource
	case e.r.AllBelow:
		return e.r.Bucket + "/" + e.r.Key + "*"
	case e.r.Key != "":
		return e.r.Bucket + "/" + e.r.Key
	}
	return e.r.Bucket
}

// nearest describes the statement that allows the most similar request, or returns "" if none is similar.
func (e *evaluation) nearest(list []*Policy) (says string) {
	best := 0
	for _, p := range list {
		for i := range p.statements {
			s := &p.statements[i]
			if s.deny {
				continue
			}
			if near, but := s.similar(e); near > best {
				best, says = near, "; "+s.by+" allows "+but
			}
		}
	}
	return says
}

// similar returns how close an Allow comes to the request, and what it allows instead. 0 means that it is not similar.
func (s *statement) similar(e *evaluation) (near int, but string) {
	action, resource, named := s.hasAction(e), s.hasResource(e), s.names(e) != ungranted
	switch {
	case action && resource && named:
		var keys []string
		for i := range s.conditions {
			if !s.conditions[i].holds(e, false) {
				keys = append(keys, s.conditions[i].key)
			}
		}
		return 4, "it only under its condition on " + some(keys)
	case action && resource:
		return 3, "it to others only"
	case resource && named && s.not.action:
		return 2, "all but " + some(s.text.actions)
	case resource && named:
		return 2, some(s.text.actions) + " only"
	case action && named && s.not.resource:
		return 1, "it everywhere but on " + some(s.text.resources)
	case action && named:
		return 1, "it on " + some(s.text.resources) + " only"
	}
	return 0, ""
}

// some joins a list and truncates it if it is long.
func some(list []string) string {
	const itemsMax, bytesMax = 3, 200
	more := len(list) > itemsMax
	s := strings.Join(list[:min(len(list), itemsMax)], ", ")
	if len(s) > bytesMax {
		s, more = strings.ToValidUTF8(s[:bytesMax], ""), true
	}
	if more {
		s += ", ..."
	}
	return s
}
