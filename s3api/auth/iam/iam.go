// Package iam stores the users, groups, roles and policies of accounts as rows of the system group. A change is
// effective on every gateway when the call returns.
//
// A row is a byte for its format, which is 1, and JSON. Keys contain accounts as 12 digits, and names in lower case,
// because two names that differ only in case cannot both exist:
//
//	a/ACCOUNT                    the account's alias, its own access keys, and the number of entities of each kind
//	l/ALIAS                      the account of an alias
//	n/ACCOUNT/KIND/NAME          the ID and path of a user, group or role
//	e/ID                         the user, group or role, with its inline policies
//	k/ACCESSKEY                  the owner of an access key, and its secret, sealed with the identity key
//	t/ACCESSKEY                  the time of its last use; for a session that ended by signing out, its expiry
//	w/USER                       a user's password: its digest, sealed with the identity key
//	origins/ORIGIN               which key or password has created another one, and whether that is revoked
//	jointokens/ID                the creator of a join token
//	signins/ROLE/HASH            the latest groups of a person at an identity provider
//	b/ACCOUNT                    the account's public access block
//	g/GROUP/USER                 a member of a group, by their IDs
//	p/ACCOUNT/NAME               a managed policy with its versions
//	x/ACCOUNT/OWNER/NAME/ID      an entity that uses a managed policy; OWNER is aws for AWS managed policies
//	u/GROUP, u/ACCOUNT/OWNER/NAME  the number of rows of g or x, so that a transaction can depend on it
//	o/ACCOUNT/HOST/PATH          an OpenID Connect provider
//	m/ACCOUNT                    the mappings from external groups to the account's groups
//	ldap/settings                the LDAP directory, and its password, sealed with the identity key
//	ldapusers/ENTRY              the user of a directory entry, by objectGUID or entryUUID
//	ldapfailures/ENTRY           its recent wrong passwords at this store
//	ldapnames/HASH               the entry whose user has or had a name
//	ldapdisabled/ENTRY           an entry whose user was disabled, and then removed
//	ldapblocks/USER              a directory user that a secondary has blocked on its own
//	revocations/ACCOUNT/BYTE     records of revoked secrets, users and passwords, sealed with the identity key
//	r                            why changes are rejected: the store is the secondary of another one
//	s                            the identity key, sealed with the store's seal key
//
// A request reads k, e, and the groups and managed policies of the user. This is a small number of rows, no matter how
// many users there are. No row grows with the number of users.
//
// Names refer to IDs, and everything else refers to IDs. So renaming changes two rows, and a user that is created again
// under an old name is another user. A row that cannot be read grants nothing, and a policy that cannot be read denies
// everything, because it may have denied something.
//
// A user who signs in at the console is a user like any other: the password is a login profile. Only a digest is
// stored, encrypted with the identity key, so that a copy of the rows is not enough to guess passwords. Computing the
// digest takes 19 MiB and about 20 ms, and unauthenticated clients can cause that work. So the digests are computed one
// after the other, for at most a quarter of one processor, and each address has a limited number of places in the
// queue.
//
// One identity key encrypts the secrets of users and sessions. It is in a single row, so only that row changes when a
// single-node store becomes a cluster or the cluster CA is replaced.
package iam

import (
	"context"
	"log/slog"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/storage/codec/seal"
)

// Meta is the metadata plane: *metaclient.Client.
type Meta interface {
	Configuration(ctx context.Context, fn func(sysstate.Reader) error) error
	System(ctx context.Context, fn func(sysstate.Reader) error) error
	Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error)
	ConfigMark() (mark uint64, ok bool)
}

// Account is an account that owns buckets and has users.
type Account struct {
	ID   string // canonical user ID
	Name string // display name
}

// Config of a Service. Meta, Accounts and Seal are required.
type Config struct {
	Meta     Meta
	Accounts []Account // the root account first
	// Seal returns the keys with which the store seals secrets, the current one first. The others open secrets that were
	// sealed before.
	Seal func() ([]seal.Key, error)
	// Reserved reports whether an access key belongs to an account of the configuration; nil: none does.
	Reserved func(accessKey string) bool
	// Closed returns why users and permissions cannot be changed at present, or ""; nil: they can.
	Closed func(context.Context) (string, error)
	Region string           // of the store, recorded with the last use of access keys; "": us-east-1
	Now    func() time.Time // nil: time.Now
	Logger *slog.Logger     // nil: slog.Default
	// CacheBytes is the memory for compiled policies, and again for the identities of callers; 0: 128 MiB.
	CacheBytes int64
	// MakeRoom frees memory if necessary, and reports whether the process can allocate this many bytes; nil: it can.
	MakeRoom func(bytes int64) bool
}

// Keys returns the credentials of access keys.
type Keys interface {
	// Credential returns the credential of a user's access key. NotFound: the key does not exist, is inactive or has
	// expired. Corrupt: its rows cannot be read, and it grants no permissions.
	Credential(ctx context.Context, accessKey string) (Credential, error)
}

// Credential is the secret and the identity of an access key.
type Credential struct {
	Secret   string
	Identity *policy.Identity
	Expires  time.Time // zero: never
	use      *use      // nil: its use is not recorded
}

// Role is a role as callers that want to assume it see it.
type Role struct {
	ARN        string
	ID         string // AROA...
	Name       string
	Account    string         // canonical user ID
	Trust      *policy.Policy // the policy that says which callers are allowed to assume it
	MaxSession time.Duration
	// Identity is the identity of the role, with its policies, boundary and tags. A session adds its own ARN, UserID,
	// Tags, Context and Session to a copy.
	Identity *policy.Identity
}

// Provider is an OpenID Connect provider whose tokens an account trusts.
type Provider struct {
	ARN         string
	URL         string // as it was specified: https://host/path
	ClientIDs   []string
	Thumbprints []string // SHA-1 in hex; none: the certificate authorities of the system decide
	Hosts       []string // other hosts that may serve its keys and tokens, from its tag HostsTag
	GroupsClaim string   // the claim that lists groups, from its tag GroupsClaimTag; "": groups
}

// HostsTag is the key of the tag that contains Provider.Hosts, separated by spaces.
const HostsTag = "cairn:hosts"

// GroupsClaimTag is the key of the tag that contains Provider.GroupsClaim.
const GroupsClaimTag = "cairn:groups-claim"
