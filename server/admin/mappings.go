package admin

import "time"

// Operations for the mappings from groups of identity providers and directories to IAM groups.
var (
	ListGroupMappings = Endpoint[None, GroupMappings]{
		pattern: "GET /v1/mappings", action: "cairn:GetGroupMappings", errors: userErrors,
		doc: "`cairn mapping list --json`.",
	}
	AddGroupMapping = Endpoint[GroupMapping, GroupMapping]{
		pattern: "POST /v1/mappings", action: "cairn:ChangeGroupMappings", errors: userErrors,
		doc: "Maps an external group to an IAM group. Also needs `iam:AddUserToGroup` for that group.",
		request: func(c *codec, m *GroupMapping) {
			c.text("account", &m.Account)
			c.text("provider", &m.Provider)
			c.text("external", &m.External)
			c.text("group", &m.Group)
			c.text("role", &m.Role)
		},
	}
	RemoveGroupMapping = Command[string]{
		pattern: "DELETE /v1/mappings", action: "cairn:ChangeGroupMappings", errors: userErrors,
		request: func(c *codec, id *string) { c.text("id", id) },
		doc:     "Removes the mapping with this ID. Also needs `iam:RemoveUserFromGroup` for its group.",
	}
)

// GroupMappings contains the mappings of all accounts.
type GroupMappings struct {
	Mappings []GroupMapping `json:"mappings"`
}

// GroupMapping gives the members of an external group the policies of an IAM group.
type GroupMapping struct {
	ID           string    `json:"id"`
	Account      string    `json:"account"`  // "" in a request: root
	Provider     string    `json:"provider"` // the URL of an identity provider, or ldap
	External     string    `json:"external"` // for ldap: the name or DN in a request, the immutable ID in a response
	ExternalName string    `json:"external_name,omitempty"`
	Missing      bool      `json:"missing,omitempty"` // the directory no longer has the group
	Group        string    `json:"group"`
	Role         string    `json:"role,omitempty"`
	Created      time.Time `json:"created"`
}
