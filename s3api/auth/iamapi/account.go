package iamapi

import (
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
)

func account() []action {
	return []action{
		{"GetAccountSummary", "", anything, getSummary},
		{"ListAccountAliases", strings.TrimSpace(paging), anything, func(r *request) (any, error) {
			alias, err := r.dir.Alias(r.ctx)
			return struct {
				AccountAliases list[string]
				more
			}{AccountAliases: texts(some(alias))}, err
		}},
		{"CreateAccountAlias", "AccountAlias*", anything, func(r *request) (any, error) {
			return nil, r.dir.SetAlias(r.ctx, r.text("AccountAlias"))
		}},
		{"DeleteAccountAlias", "AccountAlias*", anything, func(r *request) (any, error) {
			return nil, r.dir.RemoveAlias(r.ctx, r.text("AccountAlias"))
		}},
		{"GetAccountAuthorizationDetails", "Filter[]" + paging, anything, getDetails},
		{"SimulatePrincipalPolicy", "PolicySourceArn*" + simulated, named("PolicySourceArn"), simulatePrincipal},
		{"SimulateCustomPolicy", "PolicyInputList[]*" + strings.Replace(simulated, " PolicyInputList[]", "", 1), anything, simulateCustom},
	}
}

// summary is encoded as <entry><key>Users</key><value>3</value></entry>.
type summary []struct {
	Key   string `xml:"key"`
	Value int    `xml:"value"`
}

func getSummary(r *request) (any, error) {
	n, err := r.dir.Summary(r.ctx)
	return struct {
		SummaryMap struct {
			Entry summary `xml:"entry"`
		}
	}{struct {
		Entry summary `xml:"entry"`
	}{summary{
		{"Users", n.Users}, {"UsersQuota", iam.UsersMax},
		{"Groups", n.Groups}, {"GroupsQuota", iam.GroupsMax},
		{"Roles", n.Roles}, {"RolesQuota", iam.RolesMax},
		{"Policies", n.Policies}, {"PoliciesQuota", iam.PoliciesMax},
		{"Providers", n.Providers},
		{"AccountAccessKeysPresent", n.Keys},
		{"AccessKeysPerUserQuota", iam.KeysMax},
		{"GroupsPerUserQuota", iam.GroupsOfUserMax},
		{"AttachedPoliciesPerUserQuota", iam.AttachedMax}, {"AttachedPoliciesPerGroupQuota", iam.AttachedMax}, {"AttachedPoliciesPerRoleQuota", iam.AttachedMax},
		{"UserPolicySizeQuota", iam.InlinePoliciesMax(iam.KindUser)}, {"GroupPolicySizeQuota", iam.InlinePoliciesMax(iam.KindGroup)}, {"RolePolicySizeQuota", iam.InlinePoliciesMax(iam.KindRole)},
		{"AssumeRolePolicySizeQuota", iam.TrustPolicyMax}, {"PolicySizeQuota", iam.ManagedPolicyMax}, {"VersionsPerPolicyQuota", iam.VersionsMax},
		{"MFADevices", 0}, {"MFADevicesInUse", 0}, {"AccountMFAEnabled", 0}, {"AccountPasswordPresent", 0}, {"AccountSigningCertificatesPresent", 0},
		{"InstanceProfiles", 0}, {"ServerCertificates", 0},
	}}}, err
}

type inlineShape struct{ PolicyName, PolicyDocument string }

func inlineOf(d iam.Document) inlineShape { return inlineShape{d.Name, document(d.Text)} }

// details is the response to GetAccountAuthorizationDetails.
type details struct {
	UserDetailList  list[userDetail]
	GroupDetailList list[groupDetail]
	RoleDetailList  list[roleDetail]
	Policies        list[policyShape]
	more
}

type userDetail struct {
	userShape
	UserPolicyList          list[inlineShape]
	GroupList               list[string]
	AttachedManagedPolicies list[attachedShape]
}

type groupDetail struct {
	groupShape
	GroupPolicyList         list[inlineShape]
	AttachedManagedPolicies list[attachedShape]
}

type roleDetail struct {
	roleShape
	InstanceProfileList     list[string]
	RolePolicyList          list[inlineShape]
	AttachedManagedPolicies list[attachedShape]
}

// getDetails lists users, groups, roles and policies, in this order. The marker contains the current part and the
// position in it.
func getDetails(r *request) (any, error) {
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	parts := []string{"User", "Group", "Role", "LocalManagedPolicy", "AWSManagedPolicy"}
	filter := r.list("Filter")
	for _, f := range filter {
		if !slices.Contains(parts, f) {
			return nil, invalid("Filter has a value that is none of " + strings.Join(parts, ", "))
		}
	}
	at, after, _ := strings.Cut(p.After, "/")
	from := max(slices.Index(parts, at), 0)
	out := &details{}
	for i := from; i < len(parts); i++ {
		if len(filter) > 0 && !slices.Contains(filter, parts[i]) {
			continue
		}
		if p.Max == 0 {
			out.more = more{true, parts[i] + "/"}
			break
		}
		q := p
		if q.After = ""; i == from {
			q.After = after
		}
		n, next, err := r.detail(out, parts[i], q)
		if err != nil {
			return nil, err
		}
		if next != "" {
			out.more = more{true, parts[i] + "/" + next}
			break
		}
		p.Max -= n
	}
	return out, nil
}

// detail adds one page of a part, and returns the number of its entries.
func (r *request) detail(out *details, part string, p iam.Page) (n int, next string, err error) {
	if strings.HasSuffix(part, "ManagedPolicy") {
		return r.policyDetail(out, part, p)
	}
	kind := iam.Kind(strings.ToLower(part))
	all, next, err := r.dir.List(r.ctx, kind, p)
	for _, e := range all {
		rights, own := listOf(e.Attached, attachedOf), listOf(e.Inline, inlineOf)
		switch kind {
		case iam.KindUser:
			groups, gerr := r.dir.GroupsOf(r.ctx, e.Name)
			if gerr != nil {
				return 0, "", gerr
			}
			names := listOf(groups, func(g *iam.Entity) string { return g.Name })
			out.UserDetailList.Member = append(out.UserDetailList.Member, userDetail{userOf(e), own, names, rights})
		case iam.KindGroup:
			out.GroupDetailList.Member = append(out.GroupDetailList.Member, groupDetail{groupOf(e), own, rights})
		case iam.KindRole:
			out.RoleDetailList.Member = append(out.RoleDetailList.Member, roleDetail{roleShape: roleOf(e), RolePolicyList: own, AttachedManagedPolicies: rights})
		}
	}
	return len(all), next, err
}

func (r *request) policyDetail(out *details, part string, p iam.Page) (n int, next string, err error) {
	all, next, err := r.dir.Policies(r.ctx, iam.PolicyFilter{Page: p, Local: part == "LocalManagedPolicy", AWS: part == "AWSManagedPolicy", Attached: part == "AWSManagedPolicy"})
	for _, m := range all {
		shape := policyOf(m)
		versions := listOf(m.Versions, func(v iam.Version) versionShape { return versionOf(m, &v, true) })
		shape.PolicyVersionList = &versions
		out.Policies.Member = append(out.Policies.Member, shape)
	}
	return len(all), next, err
}
