package iamtest

import (
	"context"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

// NoRevocations implements credentials.Revocations for fake identities, on a node that remembers nothing.
type NoRevocations struct{}

// Mark reports that there is no lease.
func (NoRevocations) Mark() (uint64, bool) { return 0, false }

// ConfiguredKeyRevoked reports false.
func (NoRevocations) ConfiguredKeyRevoked(context.Context, *policy.ConfiguredKey) (bool, error) {
	return false, nil
}

// OriginState reports that the origin is valid.
func (NoRevocations) OriginState(context.Context, string) (iam.OriginState, error) {
	return iam.OriginValid, nil
}

// LastSignIn reports that the store keeps no such records.
func (NoRevocations) LastSignIn(context.Context, string) (*iam.ProviderSignIn, error) {
	return nil, nil
}

// PutSignIn does nothing.
func (NoRevocations) PutSignIn(context.Context, string, iam.ProviderSignIn) error { return nil }
