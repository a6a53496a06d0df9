package policy

import "slices"

// MappedGroup is an IAM group that the members of a group of an identity provider or directory get.
type MappedGroup struct {
	ID       string // of the mapping
	Source   string // "": the mappings cannot be read, and this one stands for all of them
	External string
	Label    string // for operators
	Policies []*Policy
}

// AddGroups adds the policies of the matching groups. It does not change slices that other identities share.
func (id *Identity) AddGroups(groups []MappedGroup, match func(MappedGroup) bool) {
	id.Policies, id.Groups = slices.Clip(id.Policies), slices.Clip(id.Groups)
	for _, g := range groups {
		if g.Source == "" || match(g) {
			id.Policies, id.Groups = append(id.Policies, g.Policies...), append(id.Groups, g)
		}
	}
}

// GroupLabels describes the mapped groups that the identity has, and the other ones of its role.
func (id *Identity) GroupLabels() (own, others []string) {
	for _, g := range id.Groups {
		own = append(own, g.Label)
	}
	for _, g := range id.RoleGroups {
		if !slices.Contains(own, g.Label) {
			others = append(others, g.Label)
		}
	}
	return own, others
}
