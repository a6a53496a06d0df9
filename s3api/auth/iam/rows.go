package iam

import (
	"strings"
	"time"

	"cairn/s3api/rules/limit"
)

func accountKey(account string) string { return "a/" + account }
func aliasKey(alias string) string     { return "l/" + alias }
func entityKey(id string) string       { return "e/" + id }
func secretKey(accessKey string) string {
	return "k/" + accessKey
}
func usedKey(accessKey string) string { return "t/" + accessKey }
func namesPrefix(account string, kind Kind) string {
	return "n/" + account + "/" + string(kind) + "/"
}
func nameKey(account string, kind Kind, name string) string {
	return namesPrefix(account, kind) + strings.ToLower(name)
}
func membersPrefix(group string) string     { return "g/" + group + "/" }
func policiesPrefix(account string) string  { return "p/" + account + "/" }
func providersPrefix(account string) string { return "o/" + account + "/" }
func membersKey(group string) string        { return "u/" + group }
func (r policyRef) key() string             { return policiesPrefix(r.owner) + r.name }
func (r policyRef) usesKey(account string) string {
	return "u/" + account + "/" + r.owner + "/" + r.name
}
func (r policyRef) usersPrefix(account string) string {
	return "x/" + account + "/" + r.owner + "/" + r.name + "/"
}

// identityKeyRow is the row of the identity key, sealed with the store's seal key.
const identityKeyRow = "s"

// accountRow stores the alias, access keys and counters of an account.
type accountRow struct {
	Alias  string         `json:"alias,omitempty"`
	Keys   []string       `json:"keys,omitempty"`   // access keys of the account itself, in addition to the configured one
	Counts map[string]int `json:"counts,omitempty"` // by Kind, and countPolicies and countProviders
	Limits limit.Set      `json:"limits,omitzero"`
}

const (
	countPolicies  = "policy"
	countProviders = "provider"
)

// nameRow maps a name to its entity. It contains the path, so that a listing reads only the entities that it returns.
type nameRow struct {
	ID   string `json:"id"`
	Path string `json:"path"`
}

// keyRow stores an access key.
type keyRow struct {
	Account  string    `json:"account"` // 12 digits
	User     string    `json:"user"`    // unique ID of the user; "": the account itself
	Secret   []byte    `json:"secret"`  // sealed with the identity key
	Inactive bool      `json:"inactive,omitempty"`
	Created  time.Time `json:"created"`
	Expires  time.Time `json:"expires,omitzero"` // zero: never
	Serial   string    `json:"serial,omitempty"` // see origins.go
	// Revoked means that this key alone was deactivated, so that it does not return with its disabled user.
	Revoked bool `json:"revoked,omitempty"`
}

// useRow stores the last use of an access key. While the key is in use, the row is at most useEvery old.
type useRow struct {
	At      time.Time `json:"at"`
	Service string    `json:"service"`
}

// usesRow counts the rows under a prefix, so that a transaction can depend on the number: users of a managed policy, or
// members of a group.
type usesRow struct {
	Attached int `json:"attached,omitempty"`
	Bounding int `json:"bounding,omitempty"` // as a permission boundary
	Members  int `json:"members,omitempty"`
}

// userRow stores how an entity uses a managed policy.
type userRow struct {
	Attached bool `json:"attached,omitempty"`
	Bounding bool `json:"bounding,omitempty"`
}

// memberRow marks a member of a group. All information is in its key.
type memberRow struct{}
