package admin

import (
	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
)

// Operations for the LDAP directory.
var (
	GetLDAP = Endpoint[None, iam.LDAPSettings]{
		pattern: "GET /v1/ldap", action: "cairn:GetDirectory", errors: userErrors,
		doc: "`cairn ldap show --json`. Without a directory, the object is empty.",
	}
	SetLDAP = Endpoint[*LDAPSpec, directory.Report]{
		pattern: "PUT /v1/ldap", action: "cairn:ChangeDirectory", errors: userErrors, request: jsonBody[LDAPSpec]("the settings"),
		doc: "Tests the settings of a directory, and saves them unless the response has `failed`.",
	}
	RemoveLDAP = Command[None]{
		pattern: "DELETE /v1/ldap", action: "cairn:ChangeDirectory", errors: userErrors,
		doc: "Disconnects the directory, which blocks its users.",
	}
	TestLDAP = Endpoint[*LDAPLogin, directory.Report]{
		pattern: "POST /v1/ldap/test", action: "cairn:ChangeDirectory", errors: userErrors, request: jsonBody[LDAPLogin]("the user"),
		doc: "The result of `cairn ldap test`.",
	}
	SyncLDAP = Endpoint[None, directory.SyncResult]{
		pattern: "POST /v1/ldap/sync", action: "cairn:ChangeDirectory", errors: userErrors,
		doc: "The result of `cairn ldap sync`.",
	}
)

// LDAPSpec contains the settings of a directory, and the password of its service account.
type LDAPSpec struct {
	iam.LDAPSettings
	Password string `json:"password"`
	Force    bool   `json:"force,omitempty"` // save settings that exclude known users or mapped groups
}

// LDAPLogin is the user to test. Both fields are optional.
type LDAPLogin struct {
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}
