package kms

import (
	"context"
	"errors"
)

// errMissing is the cause of a failure to find a key or version that an envelope or an object names.
var errMissing = errors.New("this key or version is not in the configuration")

type latestKey struct{}

// wantsLatest reports whether rows must come from the system group's leader, and not from memory or this node's copy.
func wantsLatest(ctx context.Context) bool { return ctx.Value(latestKey{}) != nil }

// confirmMissing calls open, and once more with the latest rows if that has missed a key. Other gateways seal with a new
// key or version as soon as they see it, and this node's copy may lack it until its creation is acknowledged.
func confirmMissing[T any](ctx context.Context, open func(context.Context) (T, error)) (T, error) {
	result, err := open(ctx)
	if errors.Is(err, errMissing) {
		return open(context.WithValue(ctx, latestKey{}, true))
	}
	return result, err
}
