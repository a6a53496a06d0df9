package minioapi

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniopolicy"
	"cairn/storage/base/errs"
)

// A service account has the permissions of its parent. So a call needs the permission for the parent's access keys, and
// also for the user of IAM that the service account is.

// parent returns the user that a call names, as package miniopolicy does: "" is the account itself. Without a name, it
// is the caller, or the parent of a service account that calls.
func (c *Call) parent(name string) (string, error) {
	switch {
	case name == c.rootName(), name == "" && c.Caller.Root:
		return "", nil
	case name != "":
		return name, nil
	case c.Caller.RoleARN != "":
		return "", badRequest("The session of a role has no service accounts: name a user")
	}
	e, err := c.iam.ByID(c.ctx, c.Caller.UserID)
	if err != nil {
		return "", err
	}
	if e.Service == nil {
		return miniopolicy.NameOf(e), nil
	}
	s, err := c.dir.ServiceAccount(c.ctx, miniopolicy.NameOf(e))
	return s.Parent, err
}

func (c *Call) rootName() string { return c.h.cfg.AccessKey(c.Caller.Account) }

// authorizeForParent checks actions on the access keys of a parent. As in IAM, only the account itself can obtain keys
// with its permissions.
func (c *Call) authorizeForParent(parent string, actions ...string) error {
	switch {
	case parent != "":
		_, _, err := c.entity(iam.KindUser, parent, actions...)
		return err
	case !c.Caller.Root && slices.Contains(actions, "iam:CreateAccessKey"):
		return c.denied("to create or change service accounts of root: name a user")
	}
	return c.authorize(c.ownResource("root"), actions...)
}

// service returns the service account in the query, after it has checked that the caller is allowed the actions.
func (c *Call) service(actions ...string) (s miniopolicy.ServiceAccount, err error) {
	key := c.param("accessKey")
	if _, _, err := c.entity(iam.KindUser, key, actions...); err != nil {
		return s, err
	}
	if s, err = c.dir.ServiceAccount(c.ctx, key); err != nil {
		return s, err
	}
	e, _, err := c.iam.KeyOwner(c.ctx, key)
	for i := 0; i < len(actions) && err == nil; i++ {
		err = c.iam.AuthorizeForParent(c.ctx, e, actions[i], func(arn string, parent *iam.Entity) error {
			return c.authorize(resource{arn: arn, tags: parent.Tags, boundary: parent.Boundary}, actions[i])
		})
	}
	if errs.Is(err, errs.AccessDenied) {
		err = c.denied("to create or change service accounts of root")
	}
	return s, err
}

// parseExpiry reads the end of a service account. Clients write "never" as the zero time or as the start of 1970.
func (c *Call) parseExpiry(t time.Time) (time.Time, error) {
	if t.Unix() <= 0 {
		return time.Time{}, nil
	}
	if c.auditParam("expiration", t.Format(time.RFC3339)); !t.After(c.h.cfg.Identities.Now()) {
		return t, badRequest("The expiration must be in the future")
	}
	return t, nil
}

// formatExpiry is the reverse of parseExpiry.
func formatExpiry(t time.Time) time.Time {
	if t.IsZero() {
		return time.Unix(0, 0).UTC()
	}
	return t
}

// sessionPolicy returns the policy in a request; "" if there is none.
func (c *Call) sessionPolicy(doc json.RawMessage) string {
	if string(doc) == "null" {
		return ""
	}
	return c.auditParam("policy", string(doc))
}

func addService(c *Call) (any, error) {
	var in struct {
		Policy                                              json.RawMessage
		TargetUser, AccessKey, SecretKey, Name, Description string
		Expiration                                          time.Time
	}
	err := c.decrypt(&in, "iam:CreateAccessKey")
	if err != nil {
		return nil, err
	}
	s := miniopolicy.ServiceAccount{
		AccessKey: c.auditParam("accessKey", cmp.Or(in.AccessKey, rand.Text()[:20])),
		Secret:    cmp.Or(in.SecretKey, (rand.Text() + rand.Text())[:40]),
		Policy:    c.sessionPolicy(in.Policy), Name: in.Name, Description: in.Description,
	}
	if s.Parent, err = c.parent(in.TargetUser); err != nil {
		return nil, err
	}
	c.auditParam("targetUser", cmp.Or(s.Parent, c.rootName()))
	if err := c.authorizeForParent(s.Parent, "iam:CreateAccessKey"); err != nil {
		return nil, err
	}
	if _, _, err := c.entity(iam.KindUser, s.AccessKey, "iam:CreateUser", "iam:CreateAccessKey"); err != nil {
		return nil, err
	}
	if s.Expires, err = c.parseExpiry(in.Expiration); err != nil {
		return nil, err
	}
	notes, err := c.dir.CreateServiceAccount(c.ctx, s)
	if err != nil {
		return nil, err
	}
	c.logTranslationNotes(s.AccessKey, notes)
	return encrypted{map[string]any{"credentials": map[string]any{"accessKey": s.AccessKey, "secretKey": s.Secret, "expiration": formatExpiry(s.Expires)}}}, nil
}

// updateService changes the fields that the request contains.
func updateService(c *Call) (any, error) {
	s, err := c.service("iam:UpdateAccessKey", "iam:CreateAccessKey")
	if err != nil {
		return nil, err
	}
	var in struct {
		NewPolicy                                        json.RawMessage
		NewSecretKey, NewStatus, NewName, NewDescription string
		NewExpiration                                    *time.Time
	}
	if err := c.decrypt(&in, "iam:UpdateAccessKey"); err != nil {
		return nil, err
	}
	s.Policy, s.Secret, s.Name, s.Description = cmp.Or(c.sessionPolicy(in.NewPolicy), s.Policy), in.NewSecretKey, cmp.Or(in.NewName, s.Name), cmp.Or(in.NewDescription, s.Description)
	switch c.auditParam("status", in.NewStatus) {
	case "":
		s.KeepStatus = true
	case enabledWord, disabledWord:
		s.Disabled = in.NewStatus == disabledWord
	default:
		s.Disabled, err = parseDisabled(in.NewStatus, "on", "off")
	}
	if err == nil && in.NewExpiration != nil {
		s.Expires, err = c.parseExpiry(*in.NewExpiration)
	}
	if err != nil {
		return nil, err
	}
	notes, err := c.dir.UpdateServiceAccount(c.ctx, s)
	if err == nil && in.NewPolicy != nil {
		c.logTranslationNotes(s.AccessKey, notes)
	}
	return noContent{}, err
}

func removeService(c *Call) (any, error) {
	s, err := c.service("iam:DeleteAccessKey")
	if err != nil {
		return nil, err
	}
	return noContent{}, c.dir.RemoveServiceAccount(c.ctx, s.AccessKey)
}

type serviceAccount struct {
	AccessKey   string    `json:"accessKey"`
	Parent      string    `json:"parentUser"`
	Status      string    `json:"accountStatus"`
	Implied     bool      `json:"impliedPolicy"` // it has all permissions of its parent
	Policy      string    `json:"policy,omitempty"`
	Name        string    `json:"name,omitempty"`
	Description string    `json:"description,omitempty"`
	Expires     time.Time `json:"expiration"`
	Type        string    `json:"userType"`
	Provider    string    `json:"userProvider"`
}

func (c *Call) serviceAccountResponse(s miniopolicy.ServiceAccount) serviceAccount {
	return serviceAccount{s.AccessKey, cmp.Or(s.Parent, c.rootName()), formatStatus(s.Disabled, "on", "off"), s.Policy == "", s.Policy, s.Name, s.Description, formatExpiry(s.Expires), "Service Account", "builtin"}
}

func serviceInfo(c *Call) (any, error) {
	s, err := c.service("iam:ListAccessKeys")
	return encrypted{c.serviceAccountResponse(s)}, err
}

// servicesOf returns the service accounts of a user that a call names, and that user's name.
func (c *Call) servicesOf(name string) (all []serviceAccount, user string, err error) {
	parent, err := c.parent(name)
	if err == nil {
		err = c.authorizeForParent(parent, "iam:ListAccessKeys")
	}
	if err != nil {
		return nil, "", err
	}
	list, err := c.dir.ServiceAccounts(c.ctx, parent)
	for _, s := range list {
		all = append(all, c.serviceAccountResponse(s))
	}
	return all, cmp.Or(parent, c.rootName()), err
}

func listServices(c *Call) (any, error) {
	all, _, err := c.servicesOf(c.param("user"))
	return encrypted{map[string]any{"accounts": all}}, err
}

// listAccessKeys returns the service accounts of several users. cairn keeps no list of temporary credentials.
func listAccessKeys(c *Call) (any, error) {
	kind, names, all := c.param("listType"), c.Query["users"], c.param("all") == "true"
	if all {
		if c.authorize(c.ownResource("user/"), "iam:ListUsers") != nil { // after exactly this message, mc requests the caller's own keys
			return nil, &Error{http.StatusForbidden, "AccessDenied", "Access Denied."}
		}
		users, err := c.dir.Users(c.ctx)
		if err != nil {
			return nil, err
		}
		names = []string{c.rootName()}
		for _, u := range users {
			names = append(names, u.Name)
		}
	} else if len(names) == 0 {
		names = []string{""}
	}
	out := map[string]map[string][]serviceAccount{}
	for _, name := range names {
		list, user, err := c.servicesOf(name)
		switch {
		case all && errs.Is(err, errs.NotFound): // removed since
			continue
		case err != nil:
			return nil, err
		case kind == "users-only" || kind == "sts-only":
			list = nil
		}
		out[user] = map[string][]serviceAccount{"serviceAccounts": list}
	}
	return encrypted{out}, nil
}
