package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// entity is a resource of IAM.
type entity struct {
	resource
	kind  iam.Kind // of a user, group or role
	title string   // in the names of actions
	id    []string // the parameter that selects it, and its value
}

func (p *planner) entity(kind iam.Kind, name string) entity {
	return entity{p.resource(string(kind)+"s", name), kind, kind.Title(), []string{kind.Title() + "Name", name}}
}

// call adds a request about an entity. A * in the action stands for its title.
func (p *planner) call(when phase, e entity, action string, pairs ...string) *step {
	return p.add(when, e.at, func(ctx context.Context) error {
		_, err := p.store.iam(ctx, strings.Replace(action, "*", e.title, 1), slices.Concat(e.id, pairs)...)
		return err
	})
}

// change is call for a request that affects permissions. A new entity has no members, keys or trust yet.
func (p *planner) change(does effect, e entity, action string, pairs ...string) *step {
	if e.have == nil {
		return p.call(creating, e, action, pairs...)
	}
	p.keepOwnPermissions(e.at, e.at.String(), does)
	return p.call(p.phaseFor(e.at.String(), does), e, action, pairs...)
}

// policyARNs returns the ARNs of policies by name. Those of the account hide built-in ones.
func policyARNs(sources ...object) map[string]string {
	arns := iam.BuiltinPolicies()
	for _, source := range sources {
		for name, v := range source.child("policies") {
			arns[name] = iamARN("policy" + cmp.Or(asObject(v).text("path"), "/") + name)
		}
	}
	return arns
}

func (p *planner) planIAM() {
	p.arns, p.callerSubjects = policyARNs(p.want, p.have), p.findCallerSubjects()
	p.builtins = iam.BuiltinPolicies()
	for _, section := range []string{"policies", "groups", "users", "roles"} {
		p.checkCase(location{section}, p.want.child(section), p.have.child(section))
	}
	for _, name := range p.want.child("policies").keys() {
		p.planPolicy(name)
	}
	for _, name := range p.want.child("identityProviders").keys() {
		p.planProvider(name)
	}
	for _, kind := range []iam.Kind{iam.KindGroup, iam.KindUser, iam.KindRole} {
		section := p.want.child(string(kind) + "s").with(nil)
		p.want[string(kind)+"s"] = section
		for _, name := range section.keys() {
			section[name] = p.withARNs(p.entity(kind, name))
			p.planEntity(p.entity(kind, name))
		}
	}
}

// checkCase rejects two spellings of a name, because IAM takes them for the same.
func (p *planner) checkCase(at location, want, have object) {
	seen := map[string]string{}
	for _, name := range append(have.keys(), want.keys()...) {
		if other, is := seen[strings.ToLower(name)]; is && other != name {
			p.reject(at.in(name), "the name differs from %q only in case: use that spelling, or another name", other)
		}
		seen[strings.ToLower(name)] = name
	}
}

// withARNs returns an entity of the file with ARNs in place of the names of policies.
func (p *planner) withARNs(e entity) object {
	resolve := func(field, name string) string {
		switch arn := p.arns[path.Base(name)]; {
		case p.builtins[name] != "" && !p.want.child("policies").has(name): // creating a policy must not change what a file means
			return p.builtins[name]
		case p.arns[name] != "" || arn != "" && arn == name:
			return arn
		case len(p.invalid.problems) < problemsMax && (name == "" || p.builtins[path.Base(name)] != name):
			p.reject(e.at.in(field), "%.200q does not exist%s: add it to policies", name, config.Suggest(errs.Clip(name), slices.Sorted(maps.Keys(p.arns))))
		}
		return name
	}
	want, arns := e.want.with(nil), e.want.texts("policies")
	for i, name := range arns {
		arns[i] = resolve("policies", name)
	}
	if want.has("policies") {
		want["policies"] = slices.Compact(sortedList(arns))
	}
	if name, is := want["boundary"].(string); is {
		want["boundary"] = resolve("boundary", name)
	}
	return want
}

func (p *planner) rejectChanges(r resource, fields ...string) {
	for _, field := range fields {
		if r.have != nil && r.differs(field) {
			p.reject(r.at.in(field), "this cannot be changed: keep %q, or use a new name", r.have.text(field))
		}
	}
}

func iamTags(tags object) (all []iam.Tag) {
	for _, key := range tags.keys() {
		all = append(all, iam.Tag{Key: key, Value: tags.text(key)})
	}
	return all
}

func tagParams(tags object) (pairs []string) {
	for i, key := range tags.keys() {
		pairs = append(pairs, fmt.Sprintf("Tags.member.%d.Key", i+1), key, fmt.Sprintf("Tags.member.%d.Value", i+1), tags.text(key))
	}
	return pairs
}

func listParams(name string, values []string) (pairs []string) {
	for i, value := range values {
		pairs = append(pairs, fmt.Sprintf("%s.member.%d", name, i+1), value)
	}
	return pairs
}

// tagChanges returns the tags to set, and the keys to remove.
func (r resource) tagChanges() (set object, removed []string) {
	if !r.differs("tags") {
		return nil, nil
	}
	set, have := r.want.child("tags").with(nil), r.have.child("tags")
	maps.DeleteFunc(set, func(key string, value any) bool { return have[key] == value })
	return set, without(have.keys(), r.want.child("tags").keys())
}

// planTags changes the tags of an existing entity. A condition can give a tag any effect.
func (p *planner) planTags(e entity) {
	set, removed := e.tagChanges()
	p.changesRoleTags = p.changesRoleTags || e.kind == iam.KindRole && e.differs("tags")
	if len(removed) > 0 {
		p.change(anyEffect, e, "Untag*", listParams("TagKeys", removed)...)
	}
	if len(set) > 0 {
		p.change(anyEffect, e, "Tag*", tagParams(set)...)
	}
}

// checkPolicy reports whether an identity policy is valid, and warns about its unknown actions.
func (p *planner) checkPolicy(at location, name, doc string, sizeMax int) bool {
	if !p.check(at, iam.ValidatePolicy(name, doc, sizeMax)) {
		return false
	}
	if parsed, err := policy.ParseIdentity([]byte(doc)); err == nil {
		for _, warning := range parsed.Warnings() {
			p.warn(at, "%s", warning)
		}
	}
	return true
}

func (p *planner) planPolicy(name string) {
	e := entity{resource: p.resource("policies", name), title: "Policy", id: []string{"PolicyArn", p.arns[name]}}
	if !p.reportFields(e.resource) {
		return
	}
	doc, tags := compactJSON(e.want["document"]), e.want.child("tags")
	m := iam.Managed{Path: cmp.Or(e.want.text("path"), "/"), Description: e.want.text("description"), Tags: iamTags(tags)}
	p.check(e.at, m.Validate())
	p.checkPolicy(e.at.in("document"), name, doc, iam.ManagedPolicyMax)
	if e.have == nil {
		e.id = []string{"PolicyName", name}
		p.call(creating, e, "Create*", append(tagParams(tags), "Path", m.Path, "Description", m.Description, "PolicyDocument", doc)...)
		return
	}
	p.rejectChanges(e.resource, "path", "description")
	p.planTags(e)
	if e.differs("document") {
		p.planDocument(e)
	}
}

// noPermissions is a policy that neither allows nor denies anything.
const noPermissions = `{"Version":"2012-10-17","Statement":{"Effect":"Deny","NotAction":"*","Resource":"*"}}`

// planDocument changes the document of an existing managed policy.
func (p *planner) planDocument(e entity) {
	before, after, old := e.have.child("document"), e.want.child("document"), e.have.texts(versionsField)
	room := iam.VersionsMax - 1 - len(old)
	put := func(when phase, doc object) {
		if room--; room < 0 {
			p.call(creating, e, "Delete*Version", "VersionId", old[0])
			old = old[1:]
		}
		p.call(when, e, "Create*Version", "PolicyDocument", policyText(doc, noPermissions), "SetAsDefault", "true")
	}
	p.replaceIdentityPolicy(e.at, p.arns[e.name], effectOf(before, after), replacement{
		direct: func(when phase) { put(when, after) },
		split: func() {
			put(restricting, intersectPolicies(before, after, iam.ManagedPolicyMax))
			put(granting, after)
		},
	})
}

func (p *planner) planProvider(url string) {
	e := entity{resource: p.resource("identityProviders", url), title: "OpenIDConnectProvider", id: []string{"Url", url}}
	o := iam.OIDC{Account: policy.AccountNumber(ownerID()), URL: url, ClientIDs: e.want.texts("clientIDs"),
		Thumbprints: e.want.texts("thumbprints"), Tags: iamTags(e.want.child("tags"))}
	for other, have := range p.have.child("identityProviders") {
		if (&iam.OIDC{Account: o.Account, URL: other}).ARN() == o.ARN() {
			e.have = asObject(have)
		}
	}
	p.check(e.at, o.Validate())
	p.reportFields(e.resource)
	thumbprints := listParams("ThumbprintList", o.Thumbprints)
	if e.have == nil { // without client IDs, it accepts no token
		p.call(creating, e, "Create*", append(tagParams(e.want.child("tags")), thumbprints...)...)
	}
	e.id = []string{"OpenIDConnectProviderArn", o.ARN()}
	if e.have != nil {
		if p.planTags(e); e.differs("thumbprints") {
			p.call(p.phaseFor(e.at.String(), anyEffect), e, "Update*Thumbprint", thumbprints...)
		}
	}
	for _, id := range without(e.have.texts("clientIDs"), e.after().texts("clientIDs")) {
		p.call(restricting, e, "RemoveClientIDFrom*", "ClientID", id)
	}
	for _, id := range without(o.ClientIDs, e.have.texts("clientIDs")) {
		p.call(admitting, e, "AddClientIDTo*", "ClientID", id)
	}
}

// noTrust is the trust policy of a role until its permissions are complete, and the principals that it trusts exist.
const noTrust = `{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`

func (p *planner) planEntity(e entity) {
	if isExternal(e.have) {
		p.reject(e.at, "a service account or directory user has this name: choose another one")
	}
	after, owner := e.after(), object{}
	if e.kind == iam.KindUser && !p.want.has("name") && p.file.takesOver(e.have.text(ownerField)) {
		owner[ownerTag] = p.file.unnamedMark()
		if e.have != nil { // not reported, so that an export still matches its store
			p.call(configuring, e, "Tag*", tagParams(owner)...)
		}
	}
	if e.kind == iam.KindUser && p.want.has("name") {
		owner[ownerTag] = p.want["name"]
		if e.have != nil && e.have[ownerField] != owner[ownerTag] {
			p.report(Change{Action: "set", Path: e.at.in("tags", ownerTag).String(), Before: e.have[ownerField], After: owner[ownerTag]})
			p.call(p.phaseFor(e.at.String(), anyEffect), e, "Tag*", tagParams(owner)...) // a policy can test it like any tag
		}
	}
	if !p.reportFields(e.resource, "keys", "initialPassword", "confirm") {
		return
	}
	if e.want.child("tags").has(ownerTag) {
		p.reject(e.at.in("tags", ownerTag), "this tag is reserved: set name at the top of the file instead")
	}
	tags, seconds := after.child("tags").with(owner), cmp.Or(after.text("maxSessionSeconds"), "3600")
	spec := iam.Entity{Kind: e.kind, Name: e.name, Path: cmp.Or(after.text("path"), "/"), Tags: iamTags(tags),
		Description: after.text("description"), Trust: compactJSON(after["trustPolicy"])}
	spec.MaxSession, _ = strconv.Atoi(seconds) // Parse has checked it
	p.check(e.at, spec.Validate())
	p.rejectChanges(e.resource, "path")
	role := []string{"Description", spec.Description, "MaxSessionDuration", seconds}
	if e.have == nil {
		params := append(tagParams(tags), "Path", spec.Path)
		if e.kind == iam.KindRole {
			params = slices.Concat(params, role, []string{"AssumeRolePolicyDocument", noTrust})
		}
		if arn := e.want.text("boundary"); arn != "" {
			params = append(params, "PermissionsBoundary", arn)
		}
		p.call(creating, e, "Create*", params...)
	} else {
		p.planTags(e)
		p.planBoundary(e)
		if old, _ := strconv.Atoi(e.have.text("maxSessionSeconds")); spec.MaxSession < old {
			p.call(restricting, e, "Update*", role...)
		} else if e.differs("description") || e.differs("maxSessionSeconds") {
			p.call(configuring, e, "Update*", role...)
		}
	}
	p.planTrust(e)
	p.planInline(e)
	p.planLinks(e)
	subject := status.LimitSubject{Account: config.RootName, User: e.name}
	if e.kind == iam.KindRole {
		subject.User, subject.Role = "", e.name
	}
	p.planLimits(configuring, e.resource, subject)
}

func (p *planner) planBoundary(e entity) {
	switch arn := e.want.text("boundary"); {
	case !e.differs("boundary"):
	case arn == "":
		p.change(removesDeny, e, "Delete*PermissionsBoundary")
	case e.have.has("boundary"):
		p.change(anyEffect, e, "Put*PermissionsBoundary", "PermissionsBoundary", arn)
	default:
		p.change(addsDeny, e, "Put*PermissionsBoundary", "PermissionsBoundary", arn)
	}
}

func (p *planner) planTrust(e entity) {
	if !e.differs("trustPolicy") {
		return
	}
	before, after, at := e.have.child("trustPolicy"), e.want.child("trustPolicy"), e.at.in("trustPolicy")
	p.checkPrincipals(at, after)
	put := func(when phase, doc object) {
		p.call(when, e, "UpdateAssumeRolePolicy", "PolicyDocument", policyText(doc, noTrust))
	}
	if e.have == nil {
		put(admitting, after)
		return
	}
	// A lockout of the role would not prevent new sessions, which outlast it.
	p.replacePolicy(effectOf(before, after), replacement{
		direct: func(when phase) { put(when, after) },
		split: func() {
			during := intersectPolicies(before, after, iam.TrustPolicyMax)
			if policySize(during) > iam.TrustPolicyMax {
				during = nil
			}
			put(restricting, during)
			put(granting, after)
		},
	})
}

// checkPrincipals rejects users and roles of the account that will not exist. Only the server knows other accounts.
func (p *planner) checkPrincipals(at location, doc object) {
	for _, s := range oneOrMany(doc["Statement"]) {
		for _, v := range slices.Concat(oneOrMany(asObject(s).child("Principal")["AWS"]), oneOrMany(asObject(s).child("NotPrincipal")["AWS"])) {
			arn := asText(v)
			if isUniqueID(arn) {
				p.reject(at, "the principal %q is the ID of a user or role, probably a deleted one: remove it, or write an ARN", arn)
			}
			if rest, is := strings.CutPrefix(arn, "arn:aws:iam::000000000000:"); is {
				p.reject(at, "a principal needs the real number of its account: for the root account, write %.200q", iamARN(rest))
			}
			for _, kind := range []string{"user", "role"} {
				if !strings.HasPrefix(arn, iamARN(kind+"/")) {
					continue
				}
				r := p.resource(kind+"s", path.Base(arn))
				p.requireEntry(at, kind+"s", r.name)
				if actual := iamARN(kind + cmp.Or(r.after().text("path"), "/") + r.name); actual != arn {
					p.reject(at, "the principal %.200q has another path: write %.200q", arn, actual)
				}
			}
		}
	}
}

func policySize(doc object) int {
	if doc == nil {
		return 0
	}
	return iam.PolicySize(compactJSON(doc))
}

func (e entity) inlineLimit() entityLimit {
	used := len(lockoutPolicy) * len(asList(e.have[lockedField]))
	for _, doc := range e.have.child("inlinePolicies") {
		used += policySize(asObject(doc))
	}
	return entityLimit{e.at.String(), "characters of inline policies", used, iam.InlinePoliciesMax(e.kind)}
}

func (p *planner) planInline(e entity) {
	want, have, space := e.after().child("inlinePolicies"), e.have.child("inlinePolicies"), e.inlineLimit()
	p.checkCase(e.at.in("inlinePolicies"), want, have)
	for _, name := range without(have.keys(), want.keys()) {
		p.change(effectOf(have.child(name), nil), e, "Delete*Policy", "PolicyName", name).takes(space, -policySize(have.child(name)))
	}
	for _, name := range want.keys() {
		before, after, at := have.child(name), want.child(name), e.at.in("inlinePolicies", name)
		if strings.HasPrefix(strings.ToLower(name), lockoutPrefix) {
			p.reject(at, "this name is reserved: choose another one")
		}
		if (before == nil || !document("").matches(after, before)) && p.checkPolicy(at, name, compactJSON(after), space.max) {
			p.replaceInline(e, name, space)
		}
	}
}

func (p *planner) replaceInline(e entity, name string, space entityLimit) {
	before, after := e.have.child("inlinePolicies").child(name), e.want.child("inlinePolicies").child(name)
	put := func(when phase, from, to object) {
		action, params := "Delete*Policy", []string{"PolicyName", name}
		if to != nil {
			action, params = "Put*Policy", append(params, "PolicyDocument", compactJSON(to))
		}
		p.call(when, e, action, params...).takes(space, policySize(to)-policySize(from))
	}
	if e.have == nil {
		put(creating, nil, after)
		return
	}
	p.replaceIdentityPolicy(e.at, e.at.String(), effectOf(before, after), replacement{
		direct: func(when phase) { put(when, before, after) },
		split: func() {
			share := (space.max - space.used) / len(e.have.child("inlinePolicies"))
			during := intersectPolicies(before, after, policySize(before)+share)
			put(restricting, before, during)
			put(granting, during, after)
		},
	})
}

// planLinks changes the attached policies and the groups.
func (p *planner) planLinks(e entity) {
	for _, name := range e.want.texts("groups") {
		p.requireEntry(e.at.in("groups"), "groups", name)
	}
	for _, link := range []struct {
		field, add, remove, param string
		max                       int
		effect                    func(string) effect
	}{
		{"policies", "Attach*Policy", "Detach*Policy", "PolicyArn", iam.AttachedMax, p.effectOfPolicy},
		{"groups", "Add*ToGroup", "Remove*FromGroup", "GroupName", iam.GroupsOfUserMax, p.effectOfGroup},
	} {
		want, have := e.after().texts(link.field), e.have.texts(link.field)
		space := entityLimit{e.at.String(), link.field, len(have), link.max}
		for _, name := range without(have, want) {
			p.change(link.effect(name).undone(), e, link.remove, link.param, name).takes(space, -1)
		}
		for _, name := range without(want, have) {
			p.change(link.effect(name), e, link.add, link.param, name).takes(space, 1)
		}
	}
}

// effectOfPolicy returns what attaching a policy can do at any time of the run.
func (p *planner) effectOfPolicy(arn string) effect {
	if !strings.HasPrefix(arn, iamARN("")) {
		return addsAllow
	}
	r := p.resource("policies", path.Base(arn))
	return effectOf(nil, r.have.child("document")) | effectOf(nil, r.want.child("document"))
}

// effectOfGroup returns what joining a group can do at any time of the run.
func (p *planner) effectOfGroup(name string) (e effect) {
	r := p.resource("groups", name)
	for _, group := range []object{r.have, r.want} {
		for _, arn := range group.texts("policies") {
			e |= p.effectOfPolicy(arn)
		}
		for _, doc := range group.child("inlinePolicies") {
			e |= effectOf(nil, asObject(doc))
		}
	}
	return e
}
