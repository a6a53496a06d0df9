package minioapi

import (
	"maps"
	"slices"
	"time"

	"cairn/s3api/minio/miniopolicy"
)

// mappings shows which policies are attached to which users and groups.
type mappings struct {
	Time     time.Time        `json:"timestamp"`
	Users    []userMapping    `json:"userMappings,omitempty"`
	Groups   []groupMapping   `json:"groupMappings,omitempty"`
	Policies []*policyMapping `json:"policyMappings,omitempty"`
}

type userMapping struct {
	User     string         `json:"user"`
	Policies []string       `json:"policies"`
	Groups   []groupMapping `json:"memberOfMappings,omitempty"`
}

type groupMapping struct {
	Group    string   `json:"group"`
	Policies []string `json:"policies"`
}

type policyMapping struct {
	Policy string   `json:"policy"`
	Users  []string `json:"users"`
	Groups []string `json:"groups"`
}

// policyEntities returns the mappings of the users, groups and policies in the query, or of all policies.
func policyEntities(c *Call) (any, error) {
	users, groups, err := c.allEntities()
	if err != nil {
		return nil, err
	}
	all := len(c.Query["user"])+len(c.Query["group"])+len(c.Query["policy"]) == 0
	out, byPolicy := mappings{Time: c.h.cfg.Identities.Now()}, map[string]*policyMapping{}
	of := func(policy string) *policyMapping {
		if byPolicy[policy] == nil {
			byPolicy[policy] = &policyMapping{Policy: policy}
		}
		return byPolicy[policy]
	}
	for _, u := range users {
		m := userMapping{User: u.Name, Policies: u.Policies}
		for _, g := range groups {
			if slices.Contains(u.Groups, g.Group) {
				m.Groups = append(m.Groups, g)
			}
		}
		if slices.Contains(c.Query["user"], u.Name) && len(m.Policies)+len(m.Groups) > 0 {
			out.Users = append(out.Users, m)
		}
		for _, p := range u.Policies {
			of(p).Users = append(of(p).Users, u.Name)
		}
	}
	for _, g := range groups {
		if slices.Contains(c.Query["group"], g.Group) {
			out.Groups = append(out.Groups, g)
		}
		for _, p := range g.Policies {
			of(p).Groups = append(of(p).Groups, g.Group)
		}
	}
	for _, p := range slices.Sorted(maps.Keys(byPolicy)) {
		if all || slices.Contains(c.Query["policy"], p) {
			out.Policies = append(out.Policies, byPolicy[p])
		}
	}
	return encrypted{out}, nil
}

// allEntities returns all users, and the groups that have policies.
func (c *Call) allEntities() (users []miniopolicy.User, groups []groupMapping, err error) {
	if err := c.authorize(c.ownResource("user/"), "iam:ListUsers"); err != nil {
		return nil, nil, err
	}
	if err := c.authorize(c.ownResource("group/"), "iam:ListGroups"); err != nil {
		return nil, nil, err
	}
	names, err := c.dir.Groups(c.ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		g, err := c.dir.Group(c.ctx, name)
		if err != nil {
			return nil, nil, err
		}
		if len(g.Policies) > 0 {
			groups = append(groups, groupMapping{name, g.Policies})
		}
	}
	users, err = c.dir.Users(c.ctx)
	return users, groups, err
}
