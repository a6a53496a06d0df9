package iamapi

import (
	"cairn/s3api/auth/iam"
)

func policies() []action {
	one := named("PolicyArn")
	return append(versions(), []action{
		{"CreatePolicy", "PolicyName* PolicyDocument* Path Description Tags[Key,Value]", made("policy", "PolicyName"), func(r *request) (any, error) {
			m, err := r.dir.CreatePolicy(r.ctx, r.text("PolicyName"), r.text("Path"), r.text("Description"), r.text("PolicyDocument"), r.tags())
			if err != nil {
				return nil, err
			}
			return struct{ Policy policyShape }{policyOf(m)}, nil
		}},
		{"GetPolicy", "PolicyArn*", one, func(r *request) (any, error) {
			m, err := r.dir.Policy(r.ctx, r.text("PolicyArn"))
			if err != nil {
				return nil, err
			}
			return struct{ Policy policyShape }{policyOf(m)}, nil
		}},
		{"ListPolicies", "Scope OnlyAttached PathPrefix PolicyUsageFilter" + paging, listed("policy"), listPolicies},
		{"DeletePolicy", "PolicyArn*", one, func(r *request) (any, error) {
			return nil, r.dir.DeletePolicy(r.ctx, r.text("PolicyArn"))
		}},
		{"TagPolicy", "PolicyArn* Tags[Key,Value]*", one, func(r *request) (any, error) {
			return nil, r.dir.TagPolicy(r.ctx, r.text("PolicyArn"), r.tags())
		}},
		{"UntagPolicy", "PolicyArn* TagKeys[]*", one, func(r *request) (any, error) {
			return nil, r.dir.UntagPolicy(r.ctx, r.text("PolicyArn"), r.list("TagKeys"))
		}},
		{"ListPolicyTags", "PolicyArn*" + paging, one, func(r *request) (any, error) {
			m, err := r.dir.Policy(r.ctx, r.text("PolicyArn"))
			if err != nil {
				return nil, err
			}
			return r.listTags(m.Tags)
		}},
		{"ListEntitiesForPolicy", "PolicyArn* EntityFilter PathPrefix PolicyUsageFilter" + paging, one, entitiesForPolicy},
	}...)
}

func versions() []action {
	one := named("PolicyArn")
	type result struct{ PolicyVersion versionShape }
	return []action{
		{"CreatePolicyVersion", "PolicyArn* PolicyDocument* SetAsDefault", one, func(r *request) (any, error) {
			isDefault, err := r.flag("SetAsDefault")
			if err != nil {
				return nil, err
			}
			v, err := r.dir.CreateVersion(r.ctx, r.text("PolicyArn"), r.text("PolicyDocument"), isDefault)
			return result{versionShape{VersionId: v.ID(), IsDefaultVersion: isDefault, CreateDate: stamp(v.Created)}}, err
		}},
		{"GetPolicyVersion", "PolicyArn* VersionId*", one, func(r *request) (any, error) {
			m, err := r.dir.Policy(r.ctx, r.text("PolicyArn"))
			if err != nil {
				return nil, err
			}
			v, err := m.Find(r.text("VersionId"))
			if err != nil {
				return nil, err
			}
			return result{versionOf(m, v, true)}, nil
		}},
		{"ListPolicyVersions", "PolicyArn*" + paging, one, func(r *request) (any, error) {
			m, err := r.dir.Policy(r.ctx, r.text("PolicyArn"))
			if err != nil {
				return nil, err
			}
			some, rest, err := part(r, m.Versions)
			return struct {
				Versions list[versionShape]
				more
			}{listOf(some, func(v iam.Version) versionShape { return versionOf(m, &v, false) }), rest}, err
		}},
		{"DeletePolicyVersion", "PolicyArn* VersionId*", one, func(r *request) (any, error) {
			return nil, r.dir.DeleteVersion(r.ctx, r.text("PolicyArn"), r.text("VersionId"))
		}},
		{"SetDefaultPolicyVersion", "PolicyArn* VersionId*", one, func(r *request) (any, error) {
			return nil, r.dir.SetDefaultVersion(r.ctx, r.text("PolicyArn"), r.text("VersionId"))
		}},
	}
}

// usage parses PolicyUsageFilter. Without that parameter, both results are false, and all policies match.
func (r *request) usage() (attached, bounding bool, err error) {
	as, err := r.oneOf("PolicyUsageFilter", "", "PermissionsPolicy", "PermissionsBoundary")
	return as == "PermissionsPolicy", as == "PermissionsBoundary", err
}

func listPolicies(r *request) (any, error) {
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	scope, err := r.oneOf("Scope", "All", "AWS", "Local")
	if err != nil {
		return nil, err
	}
	f := iam.PolicyFilter{Page: p, Local: scope != "AWS", AWS: scope != "Local"}
	if f.Attached, f.Bounding, err = r.usage(); err != nil {
		return nil, err
	}
	only, err := r.flag("OnlyAttached")
	if err != nil {
		return nil, err
	}
	if only && !f.Bounding {
		f.Attached = true
	}
	all, next, err := r.dir.Policies(r.ctx, f)
	return struct {
		Policies list[policyShape]
		more
	}{listOf(all, policyOf), moreAt(next)}, err
}

func entitiesForPolicy(r *request) (any, error) {
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	only, err := r.oneOf("EntityFilter", "", "User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy")
	if err != nil {
		return nil, err
	}
	attached, bounding, err := r.usage()
	if err != nil {
		return nil, err
	}
	var kinds []iam.Kind
	for _, kind := range []iam.Kind{iam.KindUser, iam.KindGroup, iam.KindRole} {
		if only == "" || only == kind.Title() {
			kinds = append(kinds, kind)
		}
	}
	all, next, err := r.dir.Users(r.ctx, r.text("PolicyArn"), attached, bounding, kinds, p)
	type userShape struct{ UserName, UserId string }
	type groupShape struct{ GroupName, GroupId string }
	type roleShape struct{ RoleName, RoleId string }
	out := struct {
		PolicyGroups list[groupShape]
		PolicyUsers  list[userShape]
		PolicyRoles  list[roleShape]
		more
	}{more: moreAt(next)}
	for _, e := range all {
		switch e.Kind {
		case iam.KindUser:
			out.PolicyUsers.Member = append(out.PolicyUsers.Member, userShape{e.Name, e.ID})
		case iam.KindGroup:
			out.PolicyGroups.Member = append(out.PolicyGroups.Member, groupShape{e.Name, e.ID})
		case iam.KindRole:
			out.PolicyRoles.Member = append(out.PolicyRoles.Member, roleShape{e.Name, e.ID})
		}
	}
	return out, err
}
