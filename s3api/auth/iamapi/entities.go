package iamapi

import (
	"errors"
	"strings"

	"cairn/s3api/auth/iam"
)

func users() []action {
	one, tagging := of(iam.KindUser), " Tags[Key,Value]"
	return []action{
		{"CreateUser", "UserName* Path PermissionsBoundary" + tagging, made("user", "UserName"), func(r *request) (any, error) {
			e, err := r.dir.Create(r.ctx, iam.Entity{Kind: iam.KindUser, Name: r.text("UserName"), Path: r.text("Path"), Boundary: r.text("PermissionsBoundary"), Tags: r.tags()})
			if err != nil {
				return nil, err
			}
			return struct{ User userShape }{userOf(e)}, nil
		}},
		{"GetUser", "UserName", oneself, getUser},
		{"ListUsers", "PathPrefix" + paging, listed("user"), func(r *request) (any, error) {
			list, next, err := r.entities(iam.KindUser)
			return struct {
				Users userList
				more
			}{listOf(list, userOf), moreAt(next)}, err
		}},
		{"UpdateUser", "UserName* NewPath NewUserName", renamed(iam.KindUser), func(r *request) (any, error) {
			return nil, r.dir.Rename(r.ctx, iam.KindUser, r.text("UserName"), r.text("NewUserName"), r.text("NewPath"))
		}},
		{"ListGroupsForUser", "UserName*" + paging, one, func(r *request) (any, error) {
			groups, err := r.dir.GroupsOf(r.ctx, r.text("UserName"))
			if err != nil {
				return nil, err
			}
			some, m, err := part(r, groups)
			return struct {
				Groups list[groupShape]
				more
			}{listOf(some, groupOf), m}, err
		}},
	}
}

type userList = list[userShape]

// entities returns one page of a listing by name.
func (r *request) entities(kind iam.Kind) ([]*iam.Entity, string, error) {
	p, err := r.page()
	if err != nil {
		return nil, "", err
	}
	return r.dir.List(r.ctx, kind, p)
}

// oneself returns the user that a request names, or the caller if it names none.
func oneself(r *request) ([]string, error) {
	if r.text("UserName") == "" {
		return []string{r.Who.ARN}, nil
	}
	return of(iam.KindUser)(r)
}

// self returns the name of the caller, or "" for the account itself.
func (r *request) self() (string, error) {
	if r.Who.Root || r.Who.Type == "User" {
		return r.Who.Name, nil
	}
	return "", invalid("Must specify userName when calling with non-User credentials")
}

// user returns the name of the user that a request names, or of the caller if it names none.
func (r *request) user() (string, error) {
	if name := r.text("UserName"); name != "" {
		return name, nil
	}
	return r.self()
}

func getUser(r *request) (any, error) {
	name, err := r.user()
	if err != nil {
		return nil, err
	}
	if name == "" {
		made, err := r.iam.Since(r.ctx)
		return struct{ User userShape }{userShape{UserId: r.Who.Number, Arn: r.Who.ARN, CreateDate: stamp(made)}}, err
	}
	e, err := r.dir.Get(r.ctx, iam.KindUser, name)
	if err != nil {
		return nil, err
	}
	return struct{ User userShape }{userOf(e)}, nil
}

type keyShape struct {
	UserName        string `xml:",omitempty"`
	AccessKeyId     string
	Status          string
	SecretAccessKey string `xml:",omitempty"`
	CreateDate      string
}

func keyOf(k iam.AccessKey) keyShape {
	out := keyShape{UserName: k.User, AccessKeyId: k.ID, Status: "Active", CreateDate: stamp(k.Created)}
	if k.Inactive {
		out.Status = "Inactive"
	}
	return out
}

func keys() []action {
	return []action{
		{"CreateAccessKey", "UserName", oneself, func(r *request) (any, error) {
			name, err := r.user()
			if err != nil {
				return nil, err
			}
			k, secret, err := r.dir.CreateKey(r.ctx, name)
			out := keyOf(k)
			out.SecretAccessKey = secret
			return struct{ AccessKey keyShape }{out}, err
		}},
		{"ListAccessKeys", "UserName" + paging, oneself, func(r *request) (any, error) {
			name, err := r.user()
			if err != nil {
				return nil, err
			}
			all, err := r.dir.Keys(r.ctx, name)
			if err != nil {
				return nil, err
			}
			some, m, err := part(r, all)
			return struct {
				AccessKeyMetadata list[keyShape]
				more
			}{listOf(some, keyOf), m}, err
		}},
		{"UpdateAccessKey", "UserName AccessKeyId* Status*", oneself, func(r *request) (any, error) {
			name, err := r.user()
			if err != nil {
				return nil, err
			}
			status, err := r.oneOf("Status", "Active", "Inactive")
			if err != nil {
				return nil, err
			}
			return nil, r.dir.SetKey(r.ctx, name, r.text("AccessKeyId"), status == "Active")
		}},
		{"DeleteAccessKey", "UserName AccessKeyId*", oneself, func(r *request) (any, error) {
			name, err := r.user()
			if err != nil {
				return nil, err
			}
			return nil, r.dir.DeleteKey(r.ctx, name, r.text("AccessKeyId"))
		}},
		{"GetAccessKeyLastUsed", "AccessKeyId*", keyOwner, lastUsed},
	}
}

// keyOwner returns the user whose access key a request names. Only callers with permission for all users can find out
// that a key does not exist.
func keyOwner(r *request) ([]string, error) {
	name, _, err := r.dir.LastUse(r.ctx, r.text("AccessKeyId"))
	var refusal *iam.Refusal
	switch {
	case errors.As(err, &refusal):
		return anything(r)
	case err != nil:
		return nil, err
	case name == "":
		return []string{r.arn("root")}, nil
	}
	e, err := r.dir.Get(r.ctx, iam.KindUser, name)
	if err != nil {
		return nil, err
	}
	return []string{e.ARN()}, nil
}

func lastUsed(r *request) (any, error) {
	user, use, err := r.dir.LastUse(r.ctx, r.text("AccessKeyId"))
	type usedShape struct {
		LastUsedDate string `xml:",omitempty"`
		ServiceName  string
		Region       string
	}
	out := usedShape{ServiceName: "N/A", Region: "N/A"}
	if !use.At.IsZero() {
		out = usedShape{stamp(use.At), use.Service, r.iam.Region()}
	}
	return struct {
		UserName          string `xml:",omitempty"`
		AccessKeyLastUsed usedShape
	}{user, out}, err
}

func groups() []action {
	one := of(iam.KindGroup)
	return []action{
		{"CreateGroup", "GroupName* Path", made("group", "GroupName"), func(r *request) (any, error) {
			e, err := r.dir.Create(r.ctx, iam.Entity{Kind: iam.KindGroup, Name: r.text("GroupName"), Path: r.text("Path")})
			if err != nil {
				return nil, err
			}
			return struct{ Group groupShape }{groupOf(e)}, nil
		}},
		{"GetGroup", "GroupName*" + paging, one, func(r *request) (any, error) {
			p, err := r.page()
			if err != nil {
				return nil, err
			}
			g, list, next, err := r.dir.Members(r.ctx, r.text("GroupName"), p)
			if err != nil {
				return nil, err
			}
			return struct {
				Group groupShape
				Users userList
				more
			}{groupOf(g), listOf(list, userOf), moreAt(next)}, nil
		}},
		{"ListGroups", "PathPrefix" + paging, listed("group"), func(r *request) (any, error) {
			all, next, err := r.entities(iam.KindGroup)
			return struct {
				Groups list[groupShape]
				more
			}{listOf(all, groupOf), moreAt(next)}, err
		}},
		{"UpdateGroup", "GroupName* NewPath NewGroupName", renamed(iam.KindGroup), func(r *request) (any, error) {
			return nil, r.dir.Rename(r.ctx, iam.KindGroup, r.text("GroupName"), r.text("NewGroupName"), r.text("NewPath"))
		}},
		{"AddUserToGroup", "GroupName* UserName*", one, func(r *request) (any, error) {
			return nil, r.dir.AddToGroup(r.ctx, r.text("GroupName"), r.text("UserName"))
		}},
		{"RemoveUserFromGroup", "GroupName* UserName*", one, func(r *request) (any, error) {
			return nil, r.dir.RemoveFromGroup(r.ctx, r.text("GroupName"), r.text("UserName"))
		}},
	}
}

func roles() []action {
	one := of(iam.KindRole)
	const duration = "MaxSessionDuration"
	return []action{
		{"CreateRole", "RoleName* AssumeRolePolicyDocument* Path Description PermissionsBoundary Tags[Key,Value] " + duration, made("role", "RoleName"), func(r *request) (any, error) {
			e := iam.Entity{Kind: iam.KindRole, Name: r.text("RoleName"), Path: r.text("Path"), Boundary: r.text("PermissionsBoundary"), Tags: r.tags(),
				Trust: r.text("AssumeRolePolicyDocument"), Description: r.text("Description")}
			n, err := r.number(duration, 3600, 43200)
			if err != nil {
				return nil, err
			}
			if n != nil {
				e.MaxSession = *n
			}
			made, err := r.dir.Create(r.ctx, e)
			if err != nil {
				return nil, err
			}
			return struct{ Role roleShape }{roleOf(made)}, nil
		}},
		{"GetRole", "RoleName*", one, getRole},
		{"ListRoles", "PathPrefix" + paging, listed("role"), func(r *request) (any, error) {
			all, next, err := r.entities(iam.KindRole)
			return struct {
				Roles list[roleShape]
				more
			}{listOf(all, roleOf), moreAt(next)}, err
		}},
		{"UpdateRole", "RoleName* Description " + duration, one, func(r *request) (any, error) {
			n, err := r.number(duration, 3600, 43200)
			if err != nil {
				return nil, err
			}
			return struct{}{}, r.dir.UpdateRole(r.ctx, r.text("RoleName"), r.optional("Description"), n)
		}},
		{"UpdateRoleDescription", "RoleName* Description", one, func(r *request) (any, error) {
			if r.optional("Description") == nil { // it can be empty
				return nil, missing("Description")
			}
			if err := r.dir.UpdateRole(r.ctx, r.text("RoleName"), r.optional("Description"), nil); err != nil {
				return nil, err
			}
			return getRole(r)
		}},
		{"UpdateAssumeRolePolicy", "RoleName* PolicyDocument*", one, func(r *request) (any, error) {
			return nil, r.dir.SetTrust(r.ctx, r.text("RoleName"), r.text("PolicyDocument"))
		}},
	}
}

func getRole(r *request) (any, error) {
	e, err := r.dir.Get(r.ctx, iam.KindRole, r.text("RoleName"))
	if err != nil {
		return nil, err
	}
	return struct{ Role roleShape }{roleOf(e)}, nil
}

// ofEntities returns the actions that are the same for users, groups and roles: for inline and attached policies and,
// except for groups, for boundaries and tags.
func ofEntities() []action {
	var all []action
	for _, kind := range []iam.Kind{iam.KindUser, iam.KindGroup, iam.KindRole} {
		name := kind.Title() + "Name"
		all = append(all, action{"Delete" + kind.Title(), name + "*", of(kind), func(r *request) (any, error) { return nil, r.dir.Delete(r.ctx, kind, r.text(name)) }})
		all = append(all, inline(kind, name)...)
		all = append(all, attached(kind, name)...)
		if kind != iam.KindGroup {
			all = append(all, bounded(kind, name)...)
		}
	}
	return all
}

// entity returns the entity that a request names.
func (r *request) entity(kind iam.Kind) (*iam.Entity, error) {
	return r.dir.Get(r.ctx, kind, r.text(kind.Title()+"Name"))
}

func inline(kind iam.Kind, name string) []action {
	one, both := of(kind), name+"* PolicyName*"
	return []action{
		{"Put" + kind.Title() + "Policy", both + " PolicyDocument*", one, func(r *request) (any, error) {
			return nil, r.dir.PutInline(r.ctx, kind, r.text(name), r.text("PolicyName"), r.text("PolicyDocument"))
		}},
		{"Get" + kind.Title() + "Policy", both, one, func(r *request) (any, error) {
			e, err := r.entity(kind)
			if err != nil {
				return nil, err
			}
			text, err := e.InlinePolicy(r.text("PolicyName"))
			out := struct {
				UserName, GroupName, RoleName string `xml:",omitempty"`
				PolicyName, PolicyDocument    string
			}{PolicyName: r.text("PolicyName"), PolicyDocument: document(text)}
			*map[iam.Kind]*string{iam.KindUser: &out.UserName, iam.KindGroup: &out.GroupName, iam.KindRole: &out.RoleName}[kind] = e.Name
			return out, err
		}},
		{"Delete" + kind.Title() + "Policy", both, one, func(r *request) (any, error) {
			return nil, r.dir.DeleteInline(r.ctx, kind, r.text(name), r.text("PolicyName"))
		}},
		{"List" + kind.Title() + "Policies", name + "*" + paging, one, func(r *request) (any, error) {
			e, err := r.entity(kind)
			if err != nil {
				return nil, err
			}
			some, m, err := part(r, e.Inline)
			return struct {
				PolicyNames list[string]
				more
			}{listOf(some, func(d iam.Document) string { return d.Name }), m}, err
		}},
	}
}

func attached(kind iam.Kind, name string) []action {
	one, both := of(kind), name+"* PolicyArn*"
	return []action{
		{"Attach" + kind.Title() + "Policy", both, one, func(r *request) (any, error) {
			return nil, r.dir.Attach(r.ctx, kind, r.text(name), r.text("PolicyArn"))
		}},
		{"Detach" + kind.Title() + "Policy", both, one, func(r *request) (any, error) {
			return nil, r.dir.Detach(r.ctx, kind, r.text(name), r.text("PolicyArn"))
		}},
		{"ListAttached" + kind.Title() + "Policies", name + "* PathPrefix" + paging, one, func(r *request) (any, error) {
			e, err := r.entity(kind)
			if err != nil {
				return nil, err
			}
			var fit []string
			for _, arn := range e.Attached {
				if _, path, _ := strings.Cut(arn, ":policy"); strings.HasPrefix(path, r.text("PathPrefix")) {
					fit = append(fit, arn)
				}
			}
			some, m, err := part(r, fit)
			return struct {
				AttachedPolicies list[attachedShape]
				more
			}{listOf(some, attachedOf), m}, err
		}},
	}
}

func bounded(kind iam.Kind, name string) []action {
	one := of(kind)
	return []action{
		{"Put" + kind.Title() + "PermissionsBoundary", name + "* PermissionsBoundary*", one, func(r *request) (any, error) {
			return nil, r.dir.SetBoundary(r.ctx, kind, r.text(name), r.text("PermissionsBoundary"))
		}},
		{"Delete" + kind.Title() + "PermissionsBoundary", name + "*", one, func(r *request) (any, error) {
			return nil, r.dir.RemoveBoundary(r.ctx, kind, r.text(name))
		}},
		{"Tag" + kind.Title(), name + "* Tags[Key,Value]*", one, func(r *request) (any, error) {
			return nil, r.dir.Tag(r.ctx, kind, r.text(name), r.tags())
		}},
		{"Untag" + kind.Title(), name + "* TagKeys[]*", one, func(r *request) (any, error) {
			return nil, r.dir.Untag(r.ctx, kind, r.text(name), r.list("TagKeys"))
		}},
		{"List" + kind.Title() + "Tags", name + "*" + paging, one, func(r *request) (any, error) {
			e, err := r.entity(kind)
			if err != nil {
				return nil, err
			}
			return r.listTags(e.Tags)
		}},
	}
}

func (r *request) listTags(tags []iam.Tag) (any, error) {
	some, m, err := part(r, tags)
	return struct {
		Tags list[tagShape]
		more
	}{tagShapes(some), m}, err
}
