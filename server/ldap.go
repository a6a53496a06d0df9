package server

import (
	"context"
	"strconv"
	"strings"

	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/errs"
)

func (s *Server) ldapHandlers() []admin.Handler {
	return []admin.Handler{
		admin.GetLDAP.Handle(func(ctx context.Context, _ admin.None) (none iam.LDAPSettings, _ error) {
			l, err := s.core.Identities.LDAP(ctx)
			if errs.Is(err, errs.NotFound) {
				return none, nil
			} else if err != nil {
				return none, err
			}
			return l.LDAPSettings, nil
		}),
		admin.SetLDAP.Handle(func(ctx context.Context, in *admin.LDAPSpec) (directory.Report, error) {
			// A caller who chooses the server can sign in as any directory user.
			if err := s.mayChangeLDAPUsers(ctx, "iam:CreateUser", "iam:UpdateLoginProfile"); err != nil {
				return directory.Report{}, err
			}
			if err := s.mayFillMappedGroups(ctx); err != nil {
				return directory.Report{}, err
			}
			report, err := s.core.Directory.Set(ctx, in.LDAPSettings, in.Password, in.Force)
			if len(report.Steps) > 0 { // an invalid URL may contain a password
				addAuditParam(ctx, "urls", strings.Join(in.URLs, " "))
				addAuditParam(ctx, "bindDN", in.BindDN)
				addAuditParam(ctx, "force", strconv.FormatBool(in.Force))
			}
			return report, err
		}),
		admin.RemoveLDAP.Handle(func(ctx context.Context, _ admin.None) error {
			if err := s.mayChangeLDAPUsers(ctx, "iam:UpdateAccessKey"); err != nil {
				return err
			}
			return s.core.Identities.RemoveLDAP(ctx)
		}),
		admin.TestLDAP.Handle(func(ctx context.Context, in *admin.LDAPLogin) (directory.Report, error) {
			addAuditParam(ctx, "user", in.User)
			return s.core.Directory.Test(ctx, in.User, in.Password)
		}),
		admin.SyncLDAP.Handle(func(ctx context.Context, _ admin.None) (directory.SyncResult, error) {
			return s.core.Directory.Sync(ctx)
		}),
	}
}

func (s *Server) mayChangeLDAPUsers(ctx context.Context, actions ...string) error {
	d, err := s.core.Identities.In(config.AccountID(config.RootName))
	if err != nil {
		return err
	}
	err = mayChange(ctx, d, &iam.Entity{Kind: iam.KindUser, Path: iam.LDAPPath, Name: "*"}, actions...)
	if err != nil || calledByRoot(ctx) {
		return err
	}
	return d.EachLDAPUser(ctx, func(e *iam.Entity) error { return mayChange(ctx, d, e, actions...) })
}

// mayFillMappedGroups checks the groups whose members the directory chooses.
func (s *Server) mayFillMappedGroups(ctx context.Context) error {
	d, err := s.core.Identities.In(config.AccountID(config.RootName))
	if err != nil || calledByRoot(ctx) {
		return err
	}
	mappings, err := d.Mappings(ctx)
	for _, m := range mappings {
		if err == nil && m.Source == iam.DirectorySource {
			var group *iam.Entity
			if group, err = d.Get(ctx, iam.KindGroup, m.Group); err == nil {
				err = groupAuthorizer(ctx, "iam:AddUserToGroup")(group.ARN())
			}
		}
	}
	return err
}

// calledByRoot reports whether no policy limits the caller. Damaged users or mappings must not stop such a caller.
func calledByRoot(ctx context.Context) bool {
	id := adminCaller(ctx).Identity
	return id == nil || id.Root && len(id.Session) == 0
}

func (s *Server) findDirectoryGroup(ctx context.Context, account, nameOrDN string) (id, dn string, err error) {
	if account != config.AccountID(config.RootName) {
		return "", "", errs.New(errs.InvalidArgument, "", "", "directory users belong to the root account: choose one of its groups")
	}
	return s.core.Directory.FindGroup(ctx, nameOrDN)
}

// addLDAPState adds the entry of a directory user.
func addLDAPState(ctx context.Context, d *iam.Directory, e *iam.Entity, u *admin.User) (err error) {
	if e.LDAP == nil {
		return nil
	}
	u.DN, u.DirectoryName = e.LDAP.DN, e.LDAP.Name
	if u.Blocked, err = d.LDAPBlocked(ctx, e); err != nil {
		return err
	}
	groups, err := d.MappedGroupsOf(ctx, e)
	for _, g := range groups {
		u.MappedGroups = append(u.MappedGroups, g.Name)
	}
	return err
}
