package routing

import "context"

// HasACLHeader is set in a full response to HeadObject if the object has an ACL that grants access to others.
const HasACLHeader = "x-cairn-has-acl"

type fullHeadKey struct{}

// WithFullHead makes HeadObject also return the KMS encryption context and HasACLHeader, which a faithful copy needs.
// S3 reveals neither, so only callers in this process can ask for them, and must not pass them on.
func WithFullHead(ctx context.Context) context.Context {
	return context.WithValue(ctx, fullHeadKey{}, true)
}

// WantsFullHead reports whether ctx is from WithFullHead.
func WantsFullHead(ctx context.Context) bool { return ctx.Value(fullHeadKey{}) != nil }
