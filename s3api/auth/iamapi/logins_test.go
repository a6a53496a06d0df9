package iamapi

import (
	"testing"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

// TestLoginProfiles sends the requests of aws iam and Terraform.
func TestLoginProfiles(t *testing.T) {
	c := newClient(t)
	c.ok("CreateUser", "UserName", "ann")
	c.no(iam.NoSuchEntity, "GetLoginProfile", "UserName", "ann")
	c.no(iam.PasswordPolicyViolation, "CreateLoginProfile", "UserName", "ann", "Password", "password")
	a := c.ok("CreateLoginProfile", "UserName", "ann", "Password", "Correct-horse 7", "PasswordResetRequired", "true")
	if a.one("UserName") != "ann" || a.one("PasswordResetRequired") != "true" || a.one("CreateDate") == "" {
		t.Error(a)
	}
	c.no(iam.EntityAlreadyExists, "CreateLoginProfile", "UserName", "ann", "Password", "Correct-horse 7")
	c.ok("UpdateLoginProfile", "UserName", "ann", "PasswordResetRequired", "false")
	if a := c.ok("GetLoginProfile", "UserName", "ann"); a.one("PasswordResetRequired") != "false" {
		t.Error(a)
	}
	c.no("InvalidUserType", "ChangePassword", "OldPassword", "Correct-horse 7", "NewPassword", "Correct-horse 8")
	c.no(iam.NoSuchEntity, "GetLoginProfile")

	who, _, err := c.s.SignIn(t.Context(), iam.Login{User: "ann", Password: "Correct-horse 7"})
	if err != nil {
		t.Fatal(err)
	}
	ann := c.as(who)
	ann.no("AccessDenied", "ChangePassword", "OldPassword", "Correct-horse 7", "NewPassword", "Correct-horse 8")
	may, err := policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"iam:ChangePassword","Resource":"arn:aws:iam::*:user/${aws:username}"}}`))
	if err != nil {
		t.Fatal(err)
	}
	id := *who
	id.Policies = []*policy.Policy{may}
	ann = c.as(&id)
	ann.ok("ChangePassword", "OldPassword", "Correct-horse 7", "NewPassword", "Correct-horse 8")
	ann.no("AccessDenied", "DeleteLoginProfile", "UserName", "ann")
	c.no(iam.DeleteConflict, "DeleteUser", "UserName", "ann")
	c.ok("DeleteLoginProfile", "UserName", "ann")
	c.ok("DeleteUser", "UserName", "ann")
}
