package kmsapi

import (
	"cmp"
	"slices"
	"strings"

	"cairn/s3api/kms"
	"cairn/s3api/wire/query"
)

func naming() []action {
	return []action{
		{"CreateAlias", func(r *request) (any, error) { return r.setAlias(false) }},
		{"UpdateAlias", func(r *request) (any, error) { return r.setAlias(true) }},
		{"DeleteAlias", deleteAlias},
		{"ListAliases", listAliases},
		{"GetKeyPolicy", getPolicy},
		{"PutKeyPolicy", putPolicy},
		{"ListKeyPolicies", listPolicies},
		{"ListGrants", listGrants},
		{"TagResource", tagResource},
		{"UntagResource", untagResource},
		{"ListResourceTags", listTags},
	}
}

func accountOf(arn string) string {
	if part := strings.Split(arn, ":"); len(part) > 4 {
		return part[4]
	}
	return ""
}

func (r *request) setAlias(replace bool) (any, error) {
	var in struct{ AliasName, TargetKeyId string }
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if strings.HasPrefix(in.TargetKeyId, "alias/") {
		return nil, invalid("An alias leads to a key and not to another alias")
	}
	if err := r.may(r.arn(in.AliasName)); err != nil {
		return nil, err
	}
	k, err := r.key(in.TargetKeyId)
	if err != nil {
		return nil, err
	}
	return nil, r.keys.SetAlias(r.Context, r.Who.Account, in.AliasName, k.ID, replace)
}

func deleteAlias(r *request) (any, error) {
	var in struct{ AliasName string }
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if err := r.may(r.arn(in.AliasName)); err != nil {
		return nil, err
	}
	return nil, r.keys.RemoveAlias(r.Context, r.Who.Account, in.AliasName)
}

type aliasEntry struct {
	AliasName, AliasArn, TargetKeyId string
	CreationDate, LastUpdatedDate    stamp
}

func listAliases(r *request) (any, error) {
	var in struct {
		page
		KeyId string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	max, err := in.max(100)
	if err != nil {
		return nil, err
	}
	if err := r.may("*"); err != nil {
		return nil, err
	}
	id := ""
	if in.KeyId != "" {
		k, err := r.keys.Key(r.Context, r.number, in.KeyId)
		if err != nil {
			return nil, err
		}
		id = k.ID
	}
	list, more, err := r.keys.Aliases(r.Context, r.Who.Account, id, in.Marker, max)
	if err != nil {
		return nil, err
	}
	out := struct {
		Aliases    []aliasEntry
		Truncated  bool
		NextMarker string `json:",omitempty"`
	}{Aliases: []aliasEntry{}, Truncated: more}
	for _, a := range list {
		out.Aliases = append(out.Aliases, aliasEntry{a.Name, a.ARN, a.Key, at(a.Created), at(a.Updated)})
	}
	if more {
		out.NextMarker = list[len(list)-1].Name
	}
	return out, nil
}

const usualPolicy = "default"

// policyOf returns the policy of a key, or the default policy if it has none.
func (r *request) policyOf(k *kms.Key) (string, error) {
	text, err := r.keys.Policy(r.Context, k)
	return cmp.Or(strings.TrimPrefix(text, "\ufeff"), `{"Version":"2012-10-17","Id":"key-default-1","Statement":[{"Sid":"Enable IAM User Permissions","Effect":"Allow","Principal":{"AWS":"arn:aws:iam::`+accountOf(k.ARN)+
		`:root"},"Action":"kms:*","Resource":"*"}]}`), err
}

func getPolicy(r *request) (any, error) {
	var in struct{ KeyId, PolicyName string }
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	if in.PolicyName != "" && in.PolicyName != usualPolicy {
		return nil, &query.Error{Status: 400, Code: kms.NotFound, Message: "No such policy exists"}
	}
	text, err := r.policyOf(k)
	if err != nil {
		return nil, err
	}
	return struct{ Policy, PolicyName string }{text, usualPolicy}, nil
}

func putPolicy(r *request) (any, error) {
	var in struct {
		KeyId, PolicyName, Policy      string
		BypassPolicyLockoutSafetyCheck bool
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if in.PolicyName != "" && in.PolicyName != usualPolicy || in.Policy == "" {
		return nil, invalid("A key has one policy, default, and it is not empty")
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	return nil, r.keys.SetPolicy(r.Context, k.ID, in.Policy, r.lockout(in.BypassPolicyLockoutSafetyCheck))
}

func listPolicies(r *request) (any, error) {
	var in struct {
		page
		KeyId string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if _, err := r.key(in.KeyId); err != nil {
		return nil, err
	}
	return struct {
		PolicyNames []string
		Truncated   bool
	}{[]string{usualPolicy}, false}, nil
}

// listGrants always returns an empty list, because there are no grants. Programs call it before they continue.
func listGrants(r *request) (any, error) {
	var in struct {
		page
		KeyId, GrantId, GranteePrincipal string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	if _, err := r.key(in.KeyId); err != nil {
		return nil, err
	}
	return struct {
		Grants    []struct{}
		Truncated bool
	}{[]struct{}{}, false}, nil
}

func tagResource(r *request) (any, error) {
	var in struct {
		KeyId string
		Tags  []tag
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	r.tags = tagsOf(in.Tags)
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	return nil, r.keys.SetTags(r.Context, k.ID, func(tags []kms.Tag) ([]kms.Tag, error) { return kms.Tagged(tags, r.tags) })
}

func untagResource(r *request) (any, error) {
	var in struct {
		KeyId   string
		TagKeys []string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	for _, key := range in.TagKeys {
		r.tags = append(r.tags, kms.Tag{Key: key})
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	return nil, r.keys.SetTags(r.Context, k.ID, func(tags []kms.Tag) ([]kms.Tag, error) {
		return slices.DeleteFunc(slices.Clone(tags), func(t kms.Tag) bool { return slices.Contains(in.TagKeys, t.Key) }), nil
	})
}

func listTags(r *request) (any, error) {
	var in struct {
		page
		KeyId string
	}
	if err := r.Decode(&in); err != nil {
		return nil, err
	}
	k, err := r.key(in.KeyId)
	if err != nil {
		return nil, err
	}
	out := struct {
		Tags      []tag
		Truncated bool
	}{Tags: []tag{}}
	for _, t := range k.Tags { // at most 50: all fit, whatever the limit is
		out.Tags = append(out.Tags, tag{t.Key, t.Value})
	}
	return out, nil
}
