package model

import (
	"fmt"
	"net/http"
	"strings"

	"cairn/server/admin"
	"cairn/server/status"
)

// mappedProvider is only registered. The simulated network has no provider, so no session is created.
const mappedProvider = "https://login.invalid"

// callIAM sends a request to IAM as root.
func (s *site) callIAM(result any, action string, params ...string) error {
	return s.sendXML(request{
		method: http.MethodPost, service: "iam", header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
		body: []byte(query(append(params, "Action", action, "Version", "2010-05-08")...).Encode()),
	}, result)
}

// addMapping maps an external group to a new IAM group, for a new role. All three have the same name.
func addMapping(c *call) error {
	name := fmt.Sprint("team", c.ref.uniqueSize(0))
	var role struct {
		ARN string `xml:"CreateRoleResult>Role>Arn"`
	}
	_ = c.site.callIAM(&role, "CreateOpenIDConnectProvider", "Url", mappedProvider) // it may exist
	for _, params := range [][]string{
		{"CreateGroup", "GroupName", name},
		{"AttachGroupPolicy", "GroupName", name, "PolicyArn", "arn:aws:iam::aws:policy/IAMReadOnlyAccess"},
		{"CreateRole", "RoleName", name, "AssumeRolePolicyDocument",
			`{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`},
	} {
		if err := c.site.callIAM(&role, params[0], params[1:]...); err != nil {
			return err
		}
	}
	var m admin.GroupMapping
	if err := c.site.runJSON(&m, "mapping add", name, "--provider", mappedProvider, "--group", name, "--role", name); err != nil {
		return err
	}
	g := &grant{mapping: &groupMapping{id: m.ID, group: name, role: role.ARN}}
	c.ref.grants = append(c.ref.grants, g)
	c.ref.recordAccess(g, c.site.name, accessGranted, true)
	return nil
}

func removeMapping(c *call) error {
	g, ok := pick(c, filter(c.ref.grants, func(g *grant) bool { return g.mapping != nil && g.on(c.site.name).value != accessRevoked }))
	if !ok {
		return errSkip
	}
	err := c.do("mapping remove", g.mapping.id)
	c.ref.recordAccess(g, c.site.name, accessRevoked, err == nil)
	return err
}

// auditMapping checks that the members of an external group have its permissions exactly while it is mapped.
func (s *site) auditMapping(m *groupMapping, state accessState) error {
	var out status.Explanation
	err := s.runJSON(&out, "auth explain", "--as", m.role, "--group", m.group, "iam:GetRole", m.role)
	switch {
	case err != nil && !strings.Contains(err.Error(), "cannot be found"):
		return err
	case out.Allowed && state == accessRevoked:
		s.world.violate(AccessReturned, "the mapping of %s grants access at %s, although it was removed", m.group, s.name)
	case !out.Allowed && state == accessGranted:
		s.world.violate(AccessLost, "the mapping of %s grants nothing at %s: %s (%v)", m.group, s.name, out.Why, err)
	}
	return nil
}
