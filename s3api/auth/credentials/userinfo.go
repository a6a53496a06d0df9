package credentials

import "context"

// UserInfo is the response of an OpenID provider's UserInfo endpoint. It is empty if the provider has none.
type UserInfo struct {
	Claims  []byte // a JSON object
	Err     error  // why the claims could not be read
	Skipped bool   // the provider has the endpoint, but there was no access token with which to ask it
}

type userInfoKey struct{}

// WithUserInfo adds claims to the ID token of a call of STS. They have no signature, so they travel in the context,
// which no client can set.
func WithUserInfo(ctx context.Context, info UserInfo) context.Context {
	return context.WithValue(ctx, userInfoKey{}, info)
}

// UserInfoOf returns what WithUserInfo has added, if anything.
func UserInfoOf(ctx context.Context) UserInfo {
	info, _ := ctx.Value(userInfoKey{}).(UserInfo)
	return info
}
