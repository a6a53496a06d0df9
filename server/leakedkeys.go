package server

import (
	"context"

	"cairn/s3api/iam"
	"cairn/server/admin"
)

// revokeKey serves admin.RevokeKey. Even a plan needs the permissions of IAM for each change, because it names the
// keys.
func (s *Server) revokeKey(ctx context.Context, in admin.RevokeRequest) (out admin.RevokedCredentials, err error) {
	allow := func(leak *iam.Leak) error {
		for _, c := range leak.Credentials {
			arn, user := ownerOfCredential(c)
			if err := mayChangeARN(ctx, arn, user, c.Action); err != nil {
				return err
			}
		}
		if len(leak.Credentials) == 0 || leak.Credentials[0].AccessKey != in.AccessKey { // a deleted key can be of any user
			return mayChangeARN(ctx, "*", &iam.Entity{}, "iam:DeleteAccessKey")
		}
		return nil
	}
	var leak *iam.Leak
	if !in.Plan {
		leak, err = s.core.Identities.RevokeKey(ctx, in.AccessKey, allow)
	} else if leak, err = s.core.Identities.FindLeak(ctx, in.AccessKey); err == nil {
		err = allow(leak)
	}
	if err != nil {
		return out, err
	}
	out = admin.RevokedCredentials{Credentials: []admin.RevokedCredential{}, Incomplete: leak.Incomplete}
	for _, c := range leak.Credentials {
		arn, _ := ownerOfCredential(c)
		out.Credentials = append(out.Credentials, admin.RevokedCredential{Owner: arn, AccessKey: c.AccessKey})
	}
	if !in.Plan {
		out.Unsent, err = s.core.Failover.SendSettings(ctx)
	}
	return out, err
}

func ownerOfCredential(c iam.LeakedCredential) (arn string, user *iam.Entity) {
	if c.User == nil {
		return "arn:aws:iam::" + c.Account + ":root", &iam.Entity{}
	}
	return c.User.ARN(), c.User
}
