package mc

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
	"cairn/s3api/miniocrypt"
	"cairn/storage/terminal"
)

func adminCommands() []command {
	const keyFlags = "access-key= secret-key= policy= name= description|comment="
	return []command{
		{"admin info", "ALIAS", "", info},
		{"admin user add", "ALIAS USER SECRETKEY", "", addUser},
		{"admin user remove|admin user rm", "ALIAS USER", "", changeCommand("DELETE", "remove-user", "accessKey", "", "User %s removed.")},
		{"admin user enable", "ALIAS USER", "", changeCommand("PUT", "set-user-status", "accessKey", "enabled", "User %s enabled.")},
		{"admin user disable", "ALIAS USER", "", changeCommand("PUT", "set-user-status", "accessKey", "disabled", "User %s disabled.")},
		{"admin user list|admin user ls", "ALIAS", "", listUsers},
		{"admin user info", "ALIAS USER", "", userInfo},
		{"admin policy create|admin policy add", "ALIAS POLICY FILE", "", createPolicy},
		{"admin policy remove|admin policy rm", "ALIAS POLICY", "", changeCommand("DELETE", "remove-canned-policy", "name", "", "Policy %s removed.")},
		{"admin policy list|admin policy ls", "ALIAS", "", listPolicies},
		{"admin policy info", "ALIAS POLICY", "", showCommand("info-canned-policy", "name")},
		{"admin policy attach", "ALIAS POLICY...", "user|u= group|g=", attachCommand("attach")},
		{"admin policy detach", "ALIAS POLICY...", "user|u= group|g=", attachCommand("detach")},
		{"admin policy set", "ALIAS POLICY user=USER|group=GROUP", "", replacePolicies},
		{"admin group add", "ALIAS GROUP USER...", "", changeGroup(false)},
		{"admin group remove|admin group rm", "ALIAS GROUP [USER...]", "", changeGroup(true)},
		{"admin group list|admin group ls", "ALIAS", "", listGroups},
		{"admin group info", "ALIAS GROUP", "", showCommand("group", "group")},
		{"admin user svcacct add|admin accesskey create", "ALIAS [USER]", keyFlags, addKey},
		{"admin user svcacct list|admin user svcacct ls|admin accesskey list|admin accesskey ls", "ALIAS [USER]", "", listKeys},
		{"admin user svcacct info|admin accesskey info", "ALIAS ACCESSKEY", "", keyInfo},
		{"admin user svcacct remove|admin user svcacct rm|admin accesskey remove|admin accesskey rm", "ALIAS ACCESSKEY", "",
			changeCommand("DELETE", "delete-service-account", "accessKey", "", "Access key %s removed.")},
	}
}

// adminRequest is a request to the admin API of the server that the first argument names.
type adminRequest struct {
	method, name string
	query        client.Map
	in, out      any // JSON; nil: none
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
	body, err = p.server.Read(c.ctx, client.Request{Method: r.method, Path: "minio/admin/v3/" + r.name, Query: r.query, Body: body,
		Header: client.Map{"Content-Type": "application/octet-stream"}})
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

// showCommand returns a command that prints the server's JSON about its second argument.
func showCommand(name, parameter string) func(*call) error {
	return func(c *call) error {
		var out json.RawMessage
		if err := c.admin(adminRequest{method: "GET", name: name, query: client.Map{parameter: c.Words[1]}, out: &out}); err != nil {
			return err
		}
		return c.print(fields{parameter: c.Words[1], "info": out}, "%s", terminal.Formatted(out))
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

func (c *call) printUser(name string, u user) error {
	return c.print(fields{"accessKey": name, "userStatus": u.Status, "policyName": u.PolicyName, "memberOf": u.MemberOf},
		"%-10s %-20s %s", u.Status, name, u.PolicyName)
}

func listUsers(c *call) error {
	var users map[string]user
	if err := c.admin(adminRequest{method: "GET", name: "list-users", out: &users, encrypted: true}); err != nil {
		return err
	}
	return forEachArg(sortedKeys(users), func(name string) error { return c.printUser(name, users[name]) })
}

func userInfo(c *call) error {
	var u user
	if err := c.admin(adminRequest{method: "GET", name: "user-info", query: client.Map{"accessKey": c.Words[1]}, out: &u}); err != nil {
		return err
	}
	return c.printUser(c.Words[1], u)
}

func (c *call) policyFile(path string) (json.RawMessage, error) {
	document, err := c.readDocument(path)
	if err != nil {
		return nil, err
	}
	var policy json.RawMessage
	if err := json.Unmarshal([]byte(document), &policy); err != nil {
		return nil, fmt.Errorf("%s is not JSON: %w", path, err)
	}
	return policy, nil
}

func createPolicy(c *call) error {
	policy, err := c.policyFile(c.Words[2])
	if err != nil {
		return err
	}
	return c.do(adminRequest{method: "PUT", name: "add-canned-policy", query: client.Map{"name": c.Words[1]}, in: policy}, "Policy %s saved.", c.Words[1])
}

func listPolicies(c *call) error {
	var policies map[string]json.RawMessage
	if err := c.admin(adminRequest{method: "GET", name: "list-canned-policies", out: &policies}); err != nil {
		return err
	}
	return forEachArg(sortedKeys(policies), func(name string) error { return c.print(fields{"policy": name}, "%s", name) })
}

// attachCommand returns the command attach or detach. It succeeds if nothing changes, so that scripts can run again.
func attachCommand(verb string) func(*call) error {
	return func(c *call) error {
		if c.Has("user") == c.Has("group") {
			return errors.New("specify either --user or --group")
		}
		in := fields{"policies": c.Words[1:], "user": c.Value("user"), "group": c.Value("group")}
		err := c.admin(adminRequest{method: "POST", name: "idp/builtin/policy/" + verb, in: in, encrypted: true})
		if err != nil && !s3client.HasCode(err, "XMinioAdminPolicyChangeAlreadyApplied") {
			return err
		}
		return c.print(in, "Policies of %s saved.", c.Value("user")+c.Value("group"))
	}
}

func replacePolicies(c *call) error {
	kind, name, _ := strings.Cut(c.Words[2], "=")
	if kind != "user" && kind != "group" || name == "" {
		return errors.New("specify user=USER or group=GROUP")
	}
	query := client.Map{"policyName": c.Words[1], "userOrGroup": name, "isGroup": strconv.FormatBool(kind == "group")}
	return c.do(adminRequest{method: "PUT", name: "set-user-or-group-policy", query: query}, "Policies of %s saved.", name)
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
	slices.Sort(groups)
	return forEachArg(groups, func(name string) error { return c.print(fields{"group": name}, "%s", name) })
}

// owner returns the user whose keys a command is about; "" is the caller.
func (c *call) owner() string { return cmp.Or(c.Words[1:]...) }

func addKey(c *call) error {
	in := fields{}
	for name, value := range map[string]string{"targetUser": c.owner(), "accessKey": c.Value("access-key"), "secretKey": c.Value("secret-key"),
		"name": c.Value("name"), "description": c.Value("description")} {
		if value != "" {
			in[name] = value
		}
	}
	if c.Has("policy") {
		var err error
		if in["policy"], err = c.policyFile(c.Value("policy")); err != nil {
			return err
		}
	}
	var out struct {
		Credentials struct{ AccessKey, SecretKey string }
	}
	if err := c.admin(adminRequest{method: "PUT", name: "add-service-account", in: in, out: &out, encrypted: true}); err != nil {
		return err
	}
	keys := out.Credentials
	return c.print(fields{"accessKey": keys.AccessKey, "secretKey": keys.SecretKey}, "Access Key: %s\nSecret Key: %s", keys.AccessKey, keys.SecretKey)
}

func listKeys(c *call) error {
	var out struct{ Accounts []struct{ AccessKey string } }
	err := c.admin(adminRequest{method: "GET", name: "list-service-accounts", query: client.Map{"user": c.owner()}, out: &out, encrypted: true})
	for _, a := range out.Accounts {
		err = cmp.Or(err, c.print(fields{"accessKey": a.AccessKey}, "%s", a.AccessKey))
	}
	return err
}

func keyInfo(c *call) error {
	var out struct{ ParentUser, AccountStatus string }
	if err := c.admin(adminRequest{method: "GET", name: "info-service-account", query: client.Map{"accessKey": c.Words[1]}, out: &out, encrypted: true}); err != nil {
		return err
	}
	return c.print(fields{"accessKey": c.Words[1], "parentUser": out.ParentUser, "accountStatus": out.AccountStatus},
		"Access key %s of %s is %s.", c.Words[1], out.ParentUser, out.AccountStatus)
}
