package policy

import (
	"strings"
	"time"

	"cairn/s3api/rules/limit"
)

// Identity is a caller as policies see it, with the policies that apply to it. It does not change after its creation
// and is safe for concurrent use.
type Identity struct {
	Account string // canonical user ID of its account
	Number  string // the 12 digits of the account, as in ARNs
	// ARN is the ARN of the user, or of the session of a role: arn:aws:iam::NUMBER:root,
	// arn:aws:iam::NUMBER:user/PATH/NAME, arn:aws:sts::NUMBER:assumed-role/ROLE/SESSION. It is "" for anonymous callers,
	// and for callers that only have the token of an identity provider (aws:federatedprovider in Context).
	ARN     string
	RoleARN string // for a session of a role: the ARN of the role
	UserID  string // aws:userid: AIDA..., AROA...:SESSION; for the account itself, its number
	Name    string // aws:username: only for users
	// Username, if not "", is aws:username instead of Name: the name that policies from another store expect.
	Username string
	Type     string // aws:PrincipalType: Account, User, AssumedRole, FederatedUser or Anonymous
	// Tags are the aws:PrincipalTag/... of the user or role, and of the session. Of keys that differ only in case, the
	// last applies.
	Tags []Tag
	// Context contains the condition keys of a session, by name in lower case: aws:federatedprovider,
	// aws:multifactorauthpresent, ISSUER:sub.
	Context map[string][]string

	Service  string    // the AWS name of a service of the store, if it is the caller: logging.s3.amazonaws.com
	Root     bool      // the caller is the account itself, which needs no policies
	Policies []*Policy // of the user and its groups, or of the role
	Boundary *Policy   // nil: none
	Limits   []*Policy // further boundaries, each of which must allow a request
	Session  []*Policy // session policies, of which at least one must allow a request; nil: the session is not limited

	// Parent is the user or account for which a service account or a federated user acts; nil: the caller is neither.
	Parent *Identity
	// Linked is when the share link was created through which a visitor acts as this caller; zero: there is no link.
	Linked time.Time
	// RateLimits belong to the user or role for which the caller counts; nil: none.
	RateLimits *limit.User

	// Policies do not see the remaining fields. Package credentials uses them to end derived access with its source.
	Source   Source
	Origin   string    // the access key or password from which the caller's credentials come, see package iam; "": none
	Disabled bool      // the user is disabled, or the parent of the service account is
	Expires  time.Time // of a service account, also in the roles that it assumes; zero: never
	Encoded  []byte    // the content of the session's token; nil: the caller has no session

	// ConfiguredKey is the key of the server's configuration that the caller has proved; nil: it has other credentials.
	ConfiguredKey *ConfiguredKey

	Groups     []MappedGroup // whose policies are among Policies
	RoleGroups []MappedGroup // of a role: the groups that its sessions can get
}

// ConfiguredKey is the key of an account in the server's configuration. It must not be stored or changed.
type ConfiguredKey struct {
	Number    string // of the account
	AccessKey string
	Secret    string `json:"-"`
}

// ConfiguredOriginPrefix begins the Origin that stands for a ConfiguredKey.
const ConfiguredOriginPrefix = "configured-"

// HasStoredOrigin reports whether the caller's credentials come from a key or password in the store's metadata.
func (id *Identity) HasStoredOrigin() bool {
	return id.Origin != "" && !strings.HasPrefix(id.Origin, ConfiguredOriginPrefix)
}

// Source is the user whose key or password began a chain of sessions. It is zero for an account itself and for users of
// identity providers.
type Source struct {
	Account string // canonical user ID
	UserID  string
	Epoch   int // rises whenever the user is disabled
}

// OfSession reports whether the caller has temporary credentials of a user, an account or a federated user, and not of
// a role.
func (id *Identity) OfSession() bool { return id.Context != nil && id.RoleARN == "" }

// Names reports whether one of the identity's own policies allows an action, for any resource and under any condition.
func (id *Identity) Names(action string) bool {
	e := evaluation{action: appendLower(nil, action)}
	for _, p := range id.Policies {
		for i := range p.statements {
			if s := &p.statements[i]; !s.deny && s.hasAction(&e) {
				return true
			}
		}
	}
	return false
}

// Tag is a tag of an identity.
type Tag struct{ Key, Value string }
