package apply

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/server/admin"
	"cairn/server/config"
)

// phase orders the steps, so that no interruption allows a request that is denied both before and after the run.
//
// Steps that only take permissions away come first, and steps that only grant come last. Removing a Deny grants, and
// adding a boundary takes away. In between are the exchanges: steps that do both. One of them is atomic. Two have no
// safe order, even with only Allow statements, because a request can need two permissions: to read and write for a
// copy, or to assume a role and use it. So policies pass through the intersection of the old and the new value (see
// replacePolicy), and users and roles that still depend on several exchanges are locked out until these are done.
type phase int

const (
	creating phase = iota // things that no caller can use yet
	restricting
	locking
	exchanging
	unlocking
	granting
	configuring // settings that need the grants, or have nothing to do with them
	admitting   // keys, passwords and the trust of new roles
)

// effect says what a step does to permissions.
type effect int

const (
	addsAllow effect = 1 << iota
	addsDeny
	removesAllow
	removesDeny

	anyEffect = addsAllow | addsDeny | removesAllow | removesDeny
)

// undone returns the effect of removing what e adds.
func (e effect) undone() effect { return e << 2 }

func (e effect) touchesDeny() bool { return e&(addsDeny|removesDeny) != 0 }

func (e effect) phase() phase {
	switch {
	case e&(addsAllow|removesDeny) == 0:
		return restricting
	case e&(addsDeny|removesAllow) == 0:
		return granting
	}
	return exchanging
}

// phaseFor returns the phase of a step, and notes an exchange for planLockouts. subject is the location of a user,
// group or role, the ARN of a policy, or anyBucket.
func (p *planner) phaseFor(subject string, e effect) phase {
	if e.phase() == exchanging {
		p.exchanges[subject]++
		p.exchangeCount++
	}
	return e.phase()
}

// replacement is an exchange of a policy that can be split into a restricting and a granting step.
type replacement struct {
	direct func(phase)
	split  func()
}

// replacePolicy plans the change of a policy. An exchange waits for planReplacements.
func (p *planner) replacePolicy(does effect, r replacement) {
	if does.phase() == exchanging {
		p.replacements = append(p.replacements, r)
	} else {
		r.direct(does.phase())
	}
}

// replaceIdentityPolicy leaves exchanges of Deny statements to planLockouts, because a policy may lack room for both.
func (p *planner) replaceIdentityPolicy(at location, subject string, does effect, r replacement) {
	if p.keepOwnPermissions(at, subject, does); does.touchesDeny() {
		r.direct(p.phaseFor(subject, does))
	} else {
		p.replacePolicy(does, r)
	}
}

// planReplacements splits the exchanges of policies, unless the run has only one exchange.
func (p *planner) planReplacements(context.Context) error {
	for _, r := range p.replacements {
		if len(p.replacements)+p.exchangeCount == 1 {
			r.direct(exchanging)
		} else {
			r.split()
		}
	}
	return nil
}

const (
	anyBucket     = "buckets"
	lockoutPrefix = "cairn-apply-unfinished"
	lockoutPolicy = `{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}`
)

// runID is a digest of the parts of a file that can change during a lockout. Only a file with the same ID is certain
// to complete the changes of an interrupted run.
func (f *File) runID() string {
	buckets := object{}
	for name, v := range f.content.child("buckets") {
		if b := asObject(v); b.has("policy") || b.has("tags") || b.has("abac") {
			buckets[name] = []any{b["policy"], b["tags"], b["abac"]}
		}
	}
	sum := sha256.Sum256([]byte(compactJSON([]any{buckets, f.content["policies"], f.content["groups"], f.content["users"], f.content["roles"]})))
	return hex.EncodeToString(sum[:8])
}

// planOtherLockouts ends the lockouts of other files only if this file names them.
func (p *planner) planOtherLockouts(e entity, own string) {
	const locked = "an interrupted run with other permissions has locked it out: apply that file again or, if this one sets all its permissions, add 'unlock: [%s]' at the top"
	for _, name := range without(e.have.texts(lockedField), []string{own}) {
		switch id := strings.TrimPrefix(name, lockoutPrefix+"-"); {
		case slices.Contains(p.want.texts("unlock"), id):
			p.report(Change{Action: "unlock", Path: e.at.String(), Note: "an interrupted run has locked it out"})
			p.call(unlocking, e, "Delete*Policy", "PolicyName", name).takes(e.inlineLimit(), -len(lockoutPolicy))
		case e.want != nil:
			p.reject(e.at, locked, id)
		default:
			p.warn(e.at, locked, id)
		}
	}
}

// planLockouts locks out the users and roles for which no order is safe, and ends the lockouts of an interrupted run.
func (p *planner) planLockouts(ctx context.Context) error {
	mapped := map[string][]string{} // groups by role; "": of directory users
	if len(p.exchanges) > 0 {
		all, err := admin.ListGroupMappings.Call(ctx, p.store.Admin, admin.None{})
		if err != nil {
			return err
		}
		for _, m := range all.Mappings {
			if m.Account == config.RootName {
				mapped[m.Role] = append(mapped[m.Role], m.Group)
			}
		}
	}
	policyName := lockoutPrefix + "-" + p.file.runID()
	for _, kind := range []iam.Kind{iam.KindUser, iam.KindRole} {
		for _, name := range p.have.child(string(kind) + "s").keys() {
			e := p.entity(kind, name)
			groups := append(e.have.texts("groups"), e.want.texts("groups")...)
			if kind == iam.KindRole {
				groups = mapped[name]
			} else if e.have.text(directoryField) != "" {
				groups = append(groups, mapped[""]...)
			}
			p.planOtherLockouts(e, policyName)
			locked, size := slices.Contains(e.have.texts(lockedField), policyName), len(lockoutPolicy)
			if !locked && p.needsLockout(e, groups) {
				if p.isCaller(e) {
					p.reject(e.at, ownPermissions)
				}
				locked = true
				p.report(Change{Action: "lock", Path: e.at.String(), Note: "all its requests are denied while its permissions are exchanged"})
				p.call(locking, e, "Put*Policy", "PolicyName", policyName, "PolicyDocument", lockoutPolicy).takes(e.inlineLimit(), size)
			} else if locked {
				p.report(Change{Action: "unlock", Path: e.at.String(), Note: "an interrupted run has locked it out"})
			}
			if locked {
				p.call(unlocking, e, "Delete*Policy", "PolicyName", policyName).takes(e.inlineLimit(), -size)
			}
		}
	}
	return nil
}

func (p *planner) needsLockout(e entity, groups []string) bool {
	subjects := slices.Concat([]string{e.at.String()}, e.have.texts("policies"), e.want.texts("policies"))
	for _, name := range groups {
		g := p.entity(iam.KindGroup, name)
		subjects = slices.Concat(subjects, []string{g.at.String()}, g.have.texts("policies"), g.want.texts("policies"))
	}
	boundaries := []string{e.have.text("boundary"), e.want.text("boundary")}
	own := 0
	for _, subject := range slices.Compact(slices.Sorted(slices.Values(append(subjects, boundaries...)))) {
		own += p.exchanges[subject]
	}
	if e.kind == iam.KindRole { // any other exchange may decide who can assume it
		return own > 0 && p.exchangeCount > 1
	}
	return own > 1 || own == 1 && (p.exchanges[anyBucket] > 0 || p.changesRoleTags)
}
