package iam

import (
	"cmp"

	"cairn/s3api/auth/policy"
)

// The functions of this file make the checks of changes that need no store, for callers that check before they change.

// Validate checks the name, path, description and tags of an entity, and the settings of a role.
func (e *Entity) Validate() error {
	_, err := tagged(nil, e.Tags)
	if err == nil && e.Kind == KindRole {
		err = checkRole(e)
	}
	return cmp.Or(checkName(string(e.Kind)+"Name", e.Name, e.Kind.nameMax()), checkPath(e.Path), err)
}

// Validate checks the path, description and tags of a policy.
func (m *Managed) Validate() error {
	_, err := tagged(nil, m.Tags)
	return cmp.Or(checkPath(m.Path), checkDescription(m.Description), err)
}

// Validate checks a provider.
func (o *OIDC) Validate() error {
	_, err := tagged(nil, o.Tags)
	return cmp.Or(o.check(), err)
}

// ValidatePolicy checks the name and text of a managed or inline policy.
func ValidatePolicy(name, text string, sizeMax int) error {
	p, err := policy.ParseIdentity([]byte(text))
	if err == nil {
		err = p.Unsupported()
	}
	return cmp.Or(checkName("policyName", name, policyNameMax), err, checkSize(sizeMax, "PolicySize", text))
}

// ValidatePassword checks a password for the console.
func ValidatePassword(password string) error { return checkPassword(password) }

// PolicySize returns the size of a policy as the limits count it.
func PolicySize(text string) int { return size(text) }

// BuiltinPolicies returns the ARNs of the policies that every account has, by their names. None of them has a Deny.
func BuiltinPolicies() map[string]string {
	arns := map[string]string{}
	for _, m := range namedByAWS() {
		arns[m.Name] = m.ARN()
	}
	return arns
}
