package server

import (
	"cmp"
	"context"
	"slices"

	"cairn/s3api/auth/iam"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/base/errs"
)

// groupMappings serves the admin operations for group mappings.
type groupMappings struct {
	s *Server
}

func (g groupMappings) handlers() []admin.Handler {
	return []admin.Handler{
		admin.ListGroupMappings.Handle(admin.NoRequest(g.list)),
		admin.AddGroupMapping.Handle(g.add),
		admin.RemoveGroupMapping.Handle(g.remove),
	}
}

func (g groupMappings) list(ctx context.Context) (admin.GroupMappings, error) {
	out := admin.GroupMappings{Mappings: []admin.GroupMapping{}}
	all, names, err := g.s.directories()
	for i, d := range all {
		list, err := d.Mappings(ctx)
		if err != nil {
			return out, err
		}
		for _, m := range list {
			out.Mappings = append(out.Mappings, describeMapping(names[i], m))
		}
	}
	return out, err
}

func (g groupMappings) add(ctx context.Context, in admin.GroupMapping) (out admin.GroupMapping, err error) {
	all, names, err := g.s.directories()
	i := slices.Index(names, cmp.Or(in.Account, config.RootName))
	if i < 0 {
		return out, cmp.Or[error](err, errs.New(errs.NotFound, "", in.Account, "there is no such account"))
	}
	spec := iam.MappingSpec{Source: in.Provider, External: in.External, Group: in.Group, Role: in.Role,
		Authorize: groupAuthorizer(ctx, "iam:AddUserToGroup")}
	if in.Provider == iam.DirectorySource {
		if spec.External, spec.ExternalName, err = g.s.findDirectoryGroup(ctx, core.Accounts(&g.s.cfg)[i].ID, in.External); err != nil {
			return out, err
		}
	}
	m, err := all[i].AddMapping(ctx, spec)
	if err == nil {
		addAuditParam(ctx, "id", m.ID) // the record of its removal has only the ID
	}
	return describeMapping(names[i], m), err
}

func (g groupMappings) remove(ctx context.Context, id string) error {
	all, _, failure := g.s.directories()
	for _, d := range all { // damage in one account must not prevent a removal in another
		err := d.RemoveMapping(ctx, id, groupAuthorizer(ctx, "iam:RemoveUserFromGroup"))
		if !errs.Is(err, errs.NotFound) && !errs.Is(err, errs.Corrupt) {
			return err
		}
		if !errs.Is(failure, errs.Corrupt) {
			failure = err
		}
	}
	return failure
}

// groupAuthorizer checks the IAM action that has the same effect as the change of a mapping.
func groupAuthorizer(ctx context.Context, action string) func(groupARN string) error {
	return func(arn string) error { return mayChangeARN(ctx, arn, &iam.Entity{}, action) }
}

func describeMapping(account string, m iam.NamedMapping) admin.GroupMapping {
	return admin.GroupMapping{ID: m.ID, Account: account, Provider: m.Source, External: m.External, ExternalName: m.ExternalName,
		Missing: m.Missing, Group: m.Group, Role: m.Role, Created: m.Created}
}
