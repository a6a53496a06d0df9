package minioapi

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// updateGroup adds or removes members. Adding creates the group, and removing no member removes it.
func updateGroup(c *Call) (any, error) {
	var in struct {
		Group    string
		Members  []string
		IsRemove bool
	}
	if err := decode(c.Body, &in); err != nil {
		return nil, err
	}
	c.auditParam("members", strings.Join(in.Members, ","))
	c.auditParam("isRemove", strconv.FormatBool(in.IsRemove))
	action := "iam:AddUserToGroup"
	if in.IsRemove && len(in.Members) > 0 {
		action = "iam:RemoveUserFromGroup"
	} else if in.IsRemove {
		action = "iam:DeleteGroup"
	}
	g, exists, err := c.entity(iam.KindGroup, c.auditParam("group", in.Group), action)
	switch {
	case err != nil:
		return nil, err
	case !exists && in.IsRemove:
		return nil, missing(iam.KindGroup, in.Group)
	case !exists:
		if err := c.authorize(resourceOf(g), "iam:CreateGroup"); err != nil {
			return nil, err
		}
	}
	switch {
	case !in.IsRemove:
		return nil, c.dir.AddMembers(c.ctx, in.Group, in.Members)
	case len(in.Members) > 0:
		return nil, c.dir.RemoveMembers(c.ctx, in.Group, in.Members)
	}
	if err = c.dir.RemoveGroup(c.ctx, in.Group); errs.Is(err, errs.InvalidState) {
		err = &Error{http.StatusBadRequest, "XMinioAdminGroupNotEmpty", refusal(err, "").Error()}
	}
	return nil, err
}

// setGroupStatus has the effect of attaching or detaching all policies of a group, and needs the same permissions.
func setGroupStatus(c *Call) (any, error) {
	name, status := c.param("group"), c.param("status")
	g, _, err := c.entity(iam.KindGroup, name, "iam:UpdateGroup")
	if err != nil {
		return nil, err
	}
	off, err := parseDisabled(status, enabledWord, disabledWord)
	if err == nil {
		err = c.authorizePolicyChange(g, formatStatus(off, "Attach", "Detach"), g.Attached)
	}
	if err == nil && len(g.Inline) > 0 {
		err = c.authorize(resourceOf(g), formatStatus(off, "iam:PutGroupPolicy", "iam:DeleteGroupPolicy"))
	}
	if err != nil {
		return nil, err
	}
	return nil, c.dir.SetGroupDisabled(c.ctx, name, off)
}

func groupInfo(c *Call) (any, error) {
	name := c.param("group")
	if _, _, err := c.entity(iam.KindGroup, name, "iam:GetGroup"); err != nil {
		return nil, err
	}
	g, err := c.dir.Group(c.ctx, name)
	return struct {
		Name     string    `json:"name"`
		Status   string    `json:"status"`
		Members  []string  `json:"members"`
		Policies string    `json:"policy"`
		Updated  time.Time `json:"updatedAt"`
	}{g.Name, formatStatus(g.Disabled, enabledWord, disabledWord), g.Members, strings.Join(g.Policies, ","), g.Created}, err
}

func listGroups(c *Call) (any, error) {
	if err := c.authorize(c.ownResource("group/"), "iam:ListGroups"); err != nil {
		return nil, err
	}
	names, err := c.dir.Groups(c.ctx)
	return append([]string{}, names...), err
}
