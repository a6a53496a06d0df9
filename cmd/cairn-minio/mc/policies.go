package mc

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"

	"cairn/cmd/cairn-minio/client"
	s3client "cairn/s3api/client"
	"cairn/storage/base/terminal"
)

func policyCommands() []command {
	const holder = "ALIAS POLICY user=USER|group=GROUP"
	return []command{
		{"admin policy create|admin policy add", "ALIAS POLICY FILE", "", createPolicy},
		{"admin policy remove|admin policy rm", "ALIAS POLICY", "",
			changeCommand("DELETE", "remove-canned-policy", "name", "", "Policy %s removed.")},
		{"admin policy list|admin policy ls", "ALIAS", "", listPolicies},
		{"admin policy info", "ALIAS POLICY", "policy-file|f=", policyInfo},
		{"admin policy entities", "ALIAS", "user|u= group|g= policy|p=", policyEntities},
		{"admin policy attach", "ALIAS POLICY...", "user|u= group|g=", attachCommand("attach")},
		{"admin policy detach", "ALIAS POLICY...", "user|u= group|g=", attachCommand("detach")},
		{"admin policy set", holder, "", replacePolicies},
		{"admin policy update", holder, "", oldAttachCommand("attach")},
		{"admin policy unset", holder, "", oldAttachCommand("detach")},
		{"admin user policy", "ALIAS USER", "", userPolicy},
	}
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
	return c.do(adminRequest{method: "PUT", name: "add-canned-policy", query: client.Map{"name": c.Words[1]}, in: policy},
		"Policy %s saved.", c.Words[1])
}

func listPolicies(c *call) error {
	var policies map[string]json.RawMessage
	if err := c.admin(adminRequest{method: "GET", name: "list-canned-policies", out: &policies}); err != nil {
		return err
	}
	return forEachArg(sortedKeys(policies), func(name string) error { return c.print(fields{"policy": name}, "%s", name) })
}

// storedPolicy is a policy in the responses of the admin API.
type storedPolicy struct {
	PolicyName string
	Policy     json.RawMessage
}

func (c *call) getPolicy(name string) (p storedPolicy, err error) {
	err = c.admin(adminRequest{method: "GET", name: "info-canned-policy", query: client.Map{"name": name, "v": "2"}, out: &p})
	return p, err
}

func policyInfo(c *call) error {
	p, err := c.getPolicy(c.Words[1])
	if err == nil && c.Has("policy-file") {
		err = os.WriteFile(c.Value("policy-file"), p.Policy, 0o644)
	}
	switch {
	case err != nil:
		return err
	case c.Has("json"):
		return c.print(fields{"policy": c.Words[1], "policyInfo": p, "info": p.Policy}, "")
	}
	return terminal.NewEncoder(c.Stdout).Encode(p)
}

// userPolicy prints one document with the statements of all policies that are attached to a user.
func userPolicy(c *call) error {
	u, err := c.getUser()
	if err != nil {
		return err
	}
	statements := []json.RawMessage{}
	for _, name := range splitNames(u.PolicyName) {
		p, err := c.getPolicy(name)
		if err != nil {
			return err
		}
		var list struct{ Statement []json.RawMessage }
		var single struct{ Statement json.RawMessage }
		if json.Unmarshal(p.Policy, &list) != nil {
			if err := json.Unmarshal(p.Policy, &single); err != nil {
				return err
			}
			list.Statement = []json.RawMessage{single.Statement}
		}
		statements = append(statements, list.Statement...)
	}
	return terminal.NewEncoder(c.Stdout).Encode(fields{"Version": "2012-10-17", "Statement": statements})
}

// splitNames returns the names in a list with commas.
func splitNames(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

// policyEntities prints which policies are attached to which users and groups.
func policyEntities(c *call) error {
	var result json.RawMessage
	query := url.Values{"user": c.Values("user"), "group": c.Values("group"), "policy": c.Values("policy")}
	r := adminRequest{method: "GET", name: "idp/builtin/policy-entities", rawQuery: strings.ReplaceAll(query.Encode(), "+", "%20"),
		out: &result, encrypted: true}
	if err := c.admin(r); err != nil {
		return err
	}
	type mapping struct {
		User, Group, Policy     string
		Users, Groups, Policies []string
		MemberOfMappings        []mapping
	}
	var all struct{ UserMappings, GroupMappings, PolicyMappings []mapping }
	if err := json.Unmarshal(result, &all); err != nil {
		return err
	}
	var text strings.Builder
	list := func(label string, names []string) {
		if len(names) > 0 {
			terminal.Fprintf(&text, "\n    %s:\n      %s", label, terminal.Join(names, "\n      "))
		}
	}
	for _, m := range all.UserMappings {
		terminal.Fprintf(&text, "\n  User: %s", m.User)
		list("Policies", m.Policies)
		for _, group := range m.MemberOfMappings {
			list("Policies of group "+group.Group, group.Policies)
		}
	}
	for _, m := range all.GroupMappings {
		terminal.Fprintf(&text, "\n  Group: %s", m.Group)
		list("Policies", m.Policies)
	}
	for _, m := range all.PolicyMappings {
		terminal.Fprintf(&text, "\n  Policy: %s", m.Policy)
		list("User Mappings", m.Users)
		list("Group Mappings", m.Groups)
	}
	return c.print(fields{"result": result}, "Mappings:%s", terminal.Formatted(text.String()))
}

// attachCommand returns the command attach or detach.
func attachCommand(verb string) func(*call) error {
	return func(c *call) error {
		if c.Has("user") == c.Has("group") {
			return errors.New("specify either --user or --group")
		}
		return c.changePolicies(verb, c.Words[1:], c.Value("user"), c.Value("group"))
	}
}

// oldAttachCommand is like attachCommand, for the spellings with user=USER.
func oldAttachCommand(verb string) func(*call) error {
	return func(c *call) error {
		user, group, err := parseHolder(c.Words[2])
		if err != nil {
			return err
		}
		return c.changePolicies(verb, splitNames(c.Words[1]), user, group)
	}
}

// changePolicies succeeds if nothing changes, so that scripts can run again.
func (c *call) changePolicies(verb string, policies []string, user, group string) error {
	in := fields{"policies": policies, "user": user, "group": group}
	err := c.admin(adminRequest{method: "POST", name: "idp/builtin/policy/" + verb, in: in, encrypted: true})
	if err != nil && !s3client.HasCode(err, "XMinioAdminPolicyChangeAlreadyApplied") {
		return err
	}
	return c.print(in, "Policies of %s saved.", user+group)
}

// parseHolder reads user=USER or group=GROUP.
func parseHolder(arg string) (user, group string, err error) {
	switch kind, name, _ := strings.Cut(arg, "="); {
	case kind == "user" && name != "":
		return name, "", nil
	case kind == "group" && name != "":
		return "", name, nil
	}
	return "", "", errors.New("specify user=USER or group=GROUP")
}

func replacePolicies(c *call) error {
	user, group, err := parseHolder(c.Words[2])
	if err != nil {
		return err
	}
	query := client.Map{"policyName": c.Words[1], "userOrGroup": user + group, "isGroup": strconv.FormatBool(group != "")}
	return c.do(adminRequest{method: "PUT", name: "set-user-or-group-policy", query: query}, "Policies of %s saved.", user+group)
}
