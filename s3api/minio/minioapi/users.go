package minioapi

import (
	"strings"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniopolicy"
)

// The states of users and groups.
const enabledWord, disabledWord = "enabled", "disabled"

// addUser creates a user, or replaces its secret.
func addUser(c *Call) (any, error) {
	name := c.param("accessKey")
	e, exists, err := c.entity(iam.KindUser, name, "iam:CreateAccessKey", "iam:UpdateAccessKey")
	if err == nil && !exists {
		err = c.authorize(resourceOf(e), "iam:CreateUser")
	}
	if err != nil {
		return nil, err
	}
	in := struct{ SecretKey, Status, Policy string }{Status: enabledWord}
	if err := c.decrypt(&in, "iam:CreateAccessKey"); err != nil {
		return nil, err
	}
	if in.Policy != "" {
		return nil, badRequest("A new user cannot have a policy: attach it afterwards")
	}
	off, err := parseDisabled(c.auditParam("status", in.Status), enabledWord, disabledWord)
	if err != nil {
		return nil, err
	}
	return nil, c.dir.PutUser(c.ctx, name, in.SecretKey, off)
}

func removeUser(c *Call) (any, error) {
	name := c.param("accessKey")
	if _, _, err := c.entity(iam.KindUser, name, "iam:DeleteUser", "iam:DeleteAccessKey"); err != nil {
		return nil, err
	}
	return nil, c.dir.RemoveUser(c.ctx, name)
}

func setUserStatus(c *Call) (any, error) {
	name, status := c.param("accessKey"), c.param("status")
	if _, _, err := c.entity(iam.KindUser, name, "iam:UpdateAccessKey"); err != nil {
		return nil, err
	}
	off, err := parseDisabled(status, enabledWord, disabledWord)
	if err != nil {
		return nil, err
	}
	return nil, c.dir.SetUserDisabled(c.ctx, name, off)
}

type user struct {
	Policies string    `json:"policyName,omitempty"`
	Status   string    `json:"status"`
	Groups   []string  `json:"memberOf,omitempty"`
	Updated  time.Time `json:"updatedAt"`
}

func userOf(u miniopolicy.User) user {
	status := formatStatus(u.Disabled || u.Blocked != "", enabledWord, disabledWord)
	return user{strings.Join(u.Policies, ","), status, append(u.Groups, u.MappedGroups...), u.Created}
}

func userInfo(c *Call) (any, error) {
	name := c.param("accessKey")
	if _, _, err := c.entity(iam.KindUser, name, "iam:GetUser"); err != nil {
		return nil, err
	}
	u, err := c.dir.User(c.ctx, name)
	return userOf(u), err
}

func listUsers(c *Call) (any, error) {
	if err := c.authorize(c.ownResource("user/"), "iam:ListUsers"); err != nil {
		return nil, err
	}
	users, err := c.dir.Users(c.ctx)
	out := map[string]user{}
	for _, u := range users {
		out[u.Name] = userOf(u)
	}
	return encrypted{out}, err
}
