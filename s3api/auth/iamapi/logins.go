package iamapi

import (
	"net"

	"cairn/s3api/auth/iam"
	"cairn/s3api/wire/query"
)

type loginShape struct {
	UserName              string
	CreateDate            string
	PasswordResetRequired bool
}

type loginAnswer struct{ LoginProfile loginShape }

func loginOf(l iam.LoginProfile) loginAnswer {
	return loginAnswer{loginShape{l.User, stamp(l.Created), l.Renew}}
}

// logins returns the actions for passwords.
func logins() []action {
	return []action{
		{"CreateLoginProfile", "UserName* Password* PasswordResetRequired " + SealedParameter, of(iam.KindUser), func(r *request) (any, error) {
			renew, err := r.flag("PasswordResetRequired")
			if err != nil {
				return nil, err
			}
			password, err := r.password()
			if err != nil {
				return nil, err
			}
			l, err := r.dir.CreateLogin(r.ctx, r.text("UserName"), password, renew)
			return loginOf(l), err
		}},
		{"GetLoginProfile", "UserName", oneself, func(r *request) (any, error) {
			name, err := r.loginUser()
			if err != nil {
				return nil, err
			}
			l, err := r.dir.LoginProfile(r.ctx, name)
			return loginOf(l), err
		}},
		{"UpdateLoginProfile", "UserName* Password PasswordResetRequired", of(iam.KindUser), updateLogin},
		{"DeleteLoginProfile", "UserName", oneself, func(r *request) (any, error) {
			name, err := r.loginUser()
			if err != nil {
				return nil, err
			}
			return nil, r.dir.DeleteLogin(r.ctx, name)
		}},
		{"ChangePassword", "OldPassword* NewPassword*", oneself, changePassword},
	}
}

// loginUser returns the user that a request names. The account itself has an access key but no password.
func (r *request) loginUser() (string, error) {
	name, err := r.user()
	if err == nil && name == "" {
		err = &query.Error{Status: 404, Code: iam.NoSuchEntity, Message: "The account itself has no password: it signs in with its access key."}
	}
	return name, err
}

func updateLogin(r *request) (any, error) {
	var renew *bool
	if r.Form.Has("PasswordResetRequired") {
		wanted, err := r.flag("PasswordResetRequired")
		if err != nil {
			return nil, err
		}
		renew = &wanted
	}
	return nil, r.dir.UpdateLogin(r.ctx, r.text("UserName"), r.text("Password"), renew)
}

func changePassword(r *request) (any, error) {
	if r.Who.Type != "User" {
		return nil, &query.Error{Status: 400, Code: "InvalidUserType", Message: "Only IAM Users can change their own password"}
	}
	return nil, r.dir.ChangePassword(r.ctx, iam.Login{User: r.Who.Name, Password: r.text("OldPassword"), NewPassword: r.text("NewPassword"), Remote: net.JoinHostPort(r.SourceIP, "0")})
}
