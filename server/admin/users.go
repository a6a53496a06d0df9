package admin

import (
	"time"

	"cairn/server/status"
)

// Operations for the users of all accounts.
var (
	ListUsers = List[None, *User]{
		pattern: "GET /v1/users", action: "cairn:GetUsers", errors: userErrors, item: "user", options: batchLines,
		doc: "`cairn user list --json`.",
	}
	AddUser = Endpoint[*UserSpec, UserKey]{
		pattern: "POST /v1/users", action: "cairn:ChangeUsers", errors: userErrors, request: jsonBody[UserSpec]("the user"),
		doc: "Creates a user for one bucket, with a first key.",
	}
	GetUser = Endpoint[string, *User]{
		pattern: "GET /v1/users/{name}", action: "cairn:GetUsers", errors: userErrors, request: nameInPath,
		doc: "`cairn user show --json`.",
	}
	RemoveUser = Command[UserSelector]{
		pattern: "DELETE /v1/users/{name}", action: "cairn:ChangeUsers", errors: userErrors, request: userParams,
		doc: "Removes the user, or only one of the keys.",
	}
	CreateUserKey = Endpoint[string, UserKey]{
		pattern: "POST /v1/users/{name}/keys", action: "cairn:ChangeUsers", errors: userErrors, request: nameInPath,
		doc: "Creates another key. The existing one remains valid.",
	}
	ResetUserPassword = Endpoint[string, UserPassword]{
		pattern: "POST /v1/users/{name}/password", action: "cairn:ChangeUsers", errors: userErrors, request: nameInPath,
		doc: "Creates a password for one sign-in, which replaces any existing one.",
	}
	EnableUser = Command[UserSelector]{
		pattern: "POST /v1/users/{name}/enable", action: "cairn:ChangeUsers", errors: userErrors,
		doc: "Enables the user with all keys, or with one. With `key-only=true`, a disabled user stays disabled.",
		request: func(c *codec, in *UserSelector) {
			userStateParams(c, in)
			c.flag("key-only", &in.KeyOnly)
			c.require(!in.KeyOnly || in.AccessKey != "", "key-only needs the parameter key")
		},
	}
	DisableUser = Command[UserSelector]{
		pattern: "POST /v1/users/{name}/disable", action: "cairn:ChangeUsers", errors: userErrors, request: userStateParams,
		doc: "Disables the user, or only one of the keys.",
	}
	RevokeKey = Endpoint[RevokeRequest, RevokedCredentials]{
		pattern: "POST /v1/userkeys/revoke", action: "cairn:ChangeUsers", planAction: "cairn:ChangeUsers", errors: userErrors,
		doc: "`cairn user revoke --json`. `keep` can be repeated.",
		request: func(c *codec, in *RevokeRequest) {
			c.text("key", &in.AccessKey)
			c.plan(&in.Plan)
			if c.param("keep", ""); c.decoding() {
				in.Keep = c.query["keep"]
			}
			c.query["keep"] = in.Keep
			c.require(in.AccessKey != "" && c.unambiguous("key"), "specify one access key with the parameter key")
		},
	}
	ExplainAccess = Endpoint[ExplainQuery, status.Explanation]{
		pattern: "GET /v1/auth/explain", action: "cairn:ExplainAccess", errors: userErrors,
		doc: "`cairn auth explain --json`. `context=KEY=VALUE` and `group` can be repeated. `request=ID` explains a denial by this node.",
		request: func(c *codec, q *ExplainQuery) {
			c.text("request", &q.Request)
			c.text("as", &q.As)
			c.text("action", &q.Action)
			c.text("resource", &q.Resource)
			if c.param("context", ""); c.decoding() {
				q.Context = c.query["context"]
			}
			c.query["context"] = q.Context
			if c.param("group", ""); c.decoding() {
				q.Groups = c.query["group"]
			}
			c.query["group"] = q.Groups
		},
	}
)

// UserSelector selects one key of a user or, if AccessKey is empty, the user with all keys.
type UserSelector struct {
	Name, AccessKey string
	Replay          string // an encoded iam.Replay, if a file enables or disables the user
	KeyOnly         bool   // for EnableUser: a disabled user stays disabled. Otherwise, the user is enabled with the key
}

func userStateParams(c *codec, in *UserSelector) {
	userParams(c, in)
	c.text("replay", &in.Replay)
}

func userParams(c *codec, in *UserSelector) {
	c.segment("name", &in.Name)
	c.text("key", &in.AccessKey)
	c.require(in.AccessKey != "" || !c.query.Has("key"), "key is empty: specify an access key, or omit key to select the whole user")
}

// RevokeRequest names an access key that has leaked.
type RevokeRequest struct {
	AccessKey string
	Plan      bool
	Keep      []string // access keys, and users whose passwords are meant
}

// RevokedCredentials lists the keys and passwords that a revocation ends.
type RevokedCredentials struct {
	Credentials []RevokedCredential `json:"credentials"`
	Incomplete  bool                `json:"incomplete,omitempty"` // the key may have created others, of which there is no record
	Unsent      string              `json:"unsent,omitempty"`     // why the secondary may still accept them

	Kept  []RevokedCredential `json:"kept,omitempty"`
	Links int                 `json:"links,omitempty"` // share links that end
	Rules int                 `json:"rules,omitempty"` // replication rules that stop

	Sites         []string `json:"sites,omitempty"`          // that receive nothing until they are added again
	UntracedSites []string `json:"untraced_sites,omitempty"` // they have no recorded creator, and keep receiving

	// The other fields concern a key that is or was in the configuration of the servers.
	Configured bool                `json:"configured,omitempty"`
	Untraced   []RevokedCredential `json:"untraced,omitempty"`    // they have no recorded creator, and stay valid
	InUse      bool                `json:"in_use,omitempty"`      // of a plan: it applies only after the key was replaced
	OnlyFormer bool                `json:"only_former,omitempty"` // the key is still configured, with a secret that stays valid
}

// RevokedCredential is an access key or, without one, a password.
type RevokedCredential struct {
	Owner     string `json:"owner"` // ARN
	AccessKey string `json:"access_key,omitempty"`
}

// UserSpec describes the user to create.
type UserSpec struct {
	Name   string `json:"name"`
	Bucket string `json:"bucket"`
	Prefix string `json:"prefix,omitempty"` // of the keys that the user is allowed to use; empty: all
	Write  bool   `json:"write,omitempty"`  // the user may also write; otherwise only read
	// MoreBuckets get the same permissions as Bucket, and must have the same owner.
	MoreBuckets []string `json:"more_buckets,omitempty"`
	// DeleteVersions lets a user with Write also delete versions.
	DeleteVersions bool `json:"delete_versions,omitempty"`
	// AccessKey and SecretKey are the user's keys; empty: they are generated.
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`
}

// UserKey is a new key of a user. Its secret is shown only once.
type UserKey struct {
	Disabled  bool   `json:"disabled,omitempty"` // like its user
	User      string `json:"user"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Endpoint  string `json:"endpoint"` // of S3, as the server knows it
	Region    string `json:"region"`
	Policy    string `json:"policy,omitempty"` // the policy that a new user received
	Warning   string `json:"warning,omitempty"`
}

// UserPassword is a new password of a user. It is shown only once.
type UserPassword struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

// User describes a user.
type User struct {
	Name     string            `json:"name"`
	ARN      string            `json:"arn"`
	Account  string            `json:"account"`
	Created  time.Time         `json:"created"`
	Disabled bool              `json:"disabled,omitempty"`
	Password bool              `json:"has_password,omitempty"`
	Keys     []UserKeyState    `json:"keys,omitempty"`
	Groups   []string          `json:"groups,omitempty"`
	Attached []string          `json:"attached,omitempty"` // ARNs of managed policies
	Policies map[string]string `json:"policies,omitempty"` // inline policies, by name
	Parent   string            `json:"parent,omitempty"`   // of a service account: the user whose permissions it has
	Limit    string            `json:"limit,omitempty"`    // of a service account: the policy that limits them
	// Suspended means that a service account does not work because of its parent, whatever the state of its keys.
	Suspended bool   `json:"suspended,omitempty"`
	DN        string `json:"dn,omitempty"`      // of a directory user
	Blocked   string `json:"blocked,omitempty"` // why the directory denies it all access
	// KeysHidden means that Keys and Password are left out, because the caller is denied iam:ListAccessKeys.
	KeysHidden bool `json:"keys_hidden,omitempty"`
	// DirectoryName is the name with which a directory user signs in.
	DirectoryName string `json:"directory_name,omitempty"`
	// MappedGroups are the IAM groups that a directory user has through group mappings.
	MappedGroups []string `json:"mapped_groups,omitempty"`
	// AccountItself marks the item of a list that has the further keys of an account. Its Name is AccountName.
	AccountItself bool `json:"account_itself,omitempty"`
	// PasswordCreator is known only in a list.
	PasswordCreator Creator `json:"password_created_by,omitzero"`
}

// AccountName is the name of an account itself in the list of users, and in a UserSelector with one of its further keys.
// No user can have it.
const AccountName = "(account)"

// Creator describes the credentials that have created a key or password. It is zero if there is no record.
type Creator struct {
	AccessKey string `json:"access_key,omitempty"`
	Password  bool   `json:"password,omitempty"` // a session that began with a password
	Replaced  bool   `json:"replaced,omitempty"` // the key or its secret is no longer in the server's configuration
	Revoked   bool   `json:"revoked,omitempty"`  // so what still works was kept, or enabled again
	// ReplacedSource is the replaced access key from which the credentials came, directly or not, unless it was revoked.
	ReplacedSource string `json:"replaced_source,omitempty"`
}

// UserKeyState describes a key of a user.
type UserKeyState struct {
	AccessKey string     `json:"access_key"`
	Enabled   bool       `json:"enabled"`
	Revoked   bool       `json:"revoked,omitempty"` // it stays disabled when its user is enabled
	Created   time.Time  `json:"created"`
	Used      *time.Time `json:"used,omitempty"` // last use, to an hour
	Expires   time.Time  `json:"expires,omitzero"`
	Creator   Creator    `json:"created_by,omitzero"` // known only in a list
}

// ExplainQuery asks about a request that this node denied, or about the permissions of a principal.
type ExplainQuery struct {
	Request string // its ID; the other fields are empty then

	As       string   // user, account or ARN; "anonymous" means no credentials
	Action   string   // s3:GetObject
	Resource string   // bucket, bucket/key or ARN
	Context  []string // condition keys of the request: aws:SourceIp=10.0.0.1
	Groups   []string // of a role's session, at its identity provider
}
