package mc

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"cairn/cmd/cairn-minio/client"
	"cairn/s3api/minio/minioapi"
	"cairn/s3api/minio/miniocrypt"
	"cairn/storage/base/terminal"
)

func adminCommands() []command {
	return []command{
		{"admin info", "ALIAS", "", info},
		{"admin user add", "ALIAS USER SECRETKEY", "", addUser},
		{"admin user remove|admin user rm", "ALIAS USER", "", changeCommand("DELETE", "remove-user", "accessKey", "", "User %s removed.")},
		{"admin user enable", "ALIAS USER", "", changeCommand("PUT", "set-user-status", "accessKey", "enabled", "User %s enabled.")},
		{"admin user disable", "ALIAS USER", "", changeCommand("PUT", "set-user-status", "accessKey", "disabled", "User %s disabled.")},
		{"admin user list|admin user ls", "ALIAS", "", listUsers},
		{"admin user info", "ALIAS USER", "", userInfo},
		{"admin group add", "ALIAS GROUP USER...", "", changeGroup(false)},
		{"admin group remove|admin group rm", "ALIAS GROUP [USER...]", "", changeGroup(true)},
		{"admin group list|admin group ls", "ALIAS", "", listGroups},
		{"admin group info", "ALIAS GROUP", "", groupInfo},
		{"admin group enable", "ALIAS GROUP", "", changeCommand("PUT", "set-group-status", "group", "enabled", "Group %s enabled.")},
		{"admin group disable", "ALIAS GROUP", "", changeCommand("PUT", "set-group-status", "group", "disabled", "Group %s disabled.")},
	}
}

// adminRequest is a request to the admin API of the server that the first argument names.
type adminRequest struct {
	method, name string
	query        client.Map
	rawQuery     string // replaces query
	in, out      any    // JSON; nil: none
	// encrypted is true if both bodies are encrypted with the caller's secret key.
	encrypted bool
}

func (c *call) admin(r adminRequest) error {
	p, err := c.parseRemote(c.Words[0])
	if err != nil {
		return err
	}
	var body []byte
	if r.in != nil {
		if body, err = json.Marshal(r.in); err == nil && r.encrypted {
			body, err = miniocrypt.Encrypt(p.server.Keys.SecretKey, body)
		}
		if err != nil {
			return err
		}
	}
	body, header, err := p.server.ReadWithHeader(c.ctx, client.Request{Method: r.method, Path: "minio/admin/v3/" + r.name, Query: r.query,
		Body: body, RawQuery: r.rawQuery, Header: client.Map{"Content-Type": "application/octet-stream"}})
	if warning, _ := url.QueryUnescape(header.Get(minioapi.WarningHeader)); warning != "" {
		terminal.Fprintf(c.Stderr, "mc: %s\n", warning)
	}
	if err != nil || r.out == nil {
		return err
	}
	if r.encrypted {
		if body, err = miniocrypt.Decrypt(p.server.Keys.SecretKey, body); err != nil {
			return err
		}
	}
	return json.Unmarshal(body, r.out)
}

// do sends a request and prints a result if it succeeds.
func (c *call) do(r adminRequest, format string, args ...any) error {
	if err := c.admin(r); err != nil {
		return err
	}
	return c.print(nil, format, args...)
}

// changeCommand returns a command that sends its second argument as a parameter, with a status unless that is empty.
func changeCommand(method, name, parameter, status, done string) func(*call) error {
	return func(c *call) error {
		query := client.Map{parameter: c.Words[1]}
		if status != "" {
			query["status"] = status
		}
		return c.do(adminRequest{method: method, name: name, query: query}, done, c.Words[1])
	}
}

func addUser(c *call) error {
	return c.do(adminRequest{method: "PUT", name: "add-user", query: client.Map{"accessKey": c.Words[1]},
		in: fields{"secretKey": c.Words[2], "status": "enabled"}, encrypted: true}, "User %s saved.", c.Words[1])
}

type user struct {
	Status, PolicyName string
	MemberOf           []string
}

// result returns the JSON of a user.
func (u user) result(name string) fields {
	groups := []fields{}
	for _, group := range u.MemberOf {
		groups = append(groups, fields{"name": group})
	}
	return fields{"accessKey": name, "userStatus": u.Status, "policyName": u.PolicyName, "memberOf": groups}
}

func listUsers(c *call) error {
	var users map[string]user
	if err := c.admin(adminRequest{method: "GET", name: "list-users", out: &users, encrypted: true}); err != nil {
		return err
	}
	return forEachArg(sortedKeys(users), func(name string) error {
		u := users[name]
		return c.print(u.result(name), "%-10s %-20s %s", u.Status, name, u.PolicyName)
	})
}

// getUser returns the user that the second argument names.
func (c *call) getUser() (u user, err error) {
	err = c.admin(adminRequest{method: "GET", name: "user-info", query: client.Map{"accessKey": c.Words[1]}, out: &u})
	return u, err
}

func userInfo(c *call) error {
	u, err := c.getUser()
	if err != nil {
		return err
	}
	return c.print(u.result(c.Words[1]), "AccessKey: %s\nStatus: %s\nPolicyName: %s\nMemberOf: %s",
		c.Words[1], u.Status, u.PolicyName, u.MemberOf)
}

func groupInfo(c *call) error {
	var g struct {
		Status  string   `json:"status"`
		Policy  string   `json:"policy"`
		Members []string `json:"members"`
	}
	name := c.Words[1]
	if err := c.admin(adminRequest{method: "GET", name: "group", query: client.Map{"group": name}, out: &g}); err != nil {
		return err
	}
	result := fields{"groupName": name, "groupStatus": g.Status, "groupPolicy": g.Policy, "members": g.Members, "group": name, "info": g}
	return c.print(result, "Group: %s\nStatus: %s\nPolicy: %s\nMembers: %s", name, g.Status, g.Policy, strings.Join(g.Members, ","))
}

func changeGroup(remove bool) func(*call) error {
	return func(c *call) error {
		in := fields{"group": c.Words[1], "members": c.Words[2:], "isRemove": remove}
		return c.do(adminRequest{method: "PUT", name: "update-group-members", in: in}, "Group %s changed.", c.Words[1])
	}
}

func listGroups(c *call) error {
	var groups []string
	if err := c.admin(adminRequest{method: "GET", name: "groups", out: &groups}); err != nil {
		return err
	}
	if slices.Sort(groups); c.Has("json") {
		return c.print(fields{"groups": groups}, "")
	}
	return forEachArg(groups, func(name string) error { return c.print(nil, "%s", name) })
}
