package objects

import (
	"context"

	"cairn/s3api/auth/policy"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// LoggingSetting is the setting with the destination of the bucket's access logs.
const LoggingSetting = "logging"

// LoggingService is the service that writes access logs. The policy of the destination bucket must name it.
const LoggingService = "logging.s3.amazonaws.com"

// LogDelivery returns the account that writes the access logs of a bucket to another bucket. Both must belong to the
// same owner.
func LogDelivery(source, owner string) Account {
	return Account{Identity: &policy.Identity{Service: LoggingService, Type: "AWSService"}, Request: Request{
		Action: "s3:PutObject", Owner: owner, Keys: &delivery{arn: "arn:aws:s3:::" + source, account: policy.AccountNumber(owner), canonical: owner},
	}}
}

// delivery contains the condition keys of such a request.
type delivery struct{ arn, account, canonical string }

// Condition implements policy.Keys.
func (d *delivery) Condition(name string) []string {
	switch name {
	case "aws:sourcearn":
		return []string{d.arn}
	case "aws:sourceaccount":
		return []string{d.account, d.canonical} // policies may name an account either way
	case "aws:securetransport", "aws:principalisawsservice":
		return []string{"true"}
	case "aws:principalservicename":
		return []string{LoggingService}
	case "aws:viaawsservice":
		return []string{"false"}
	}
	return nil
}

// LogTarget checks that a bucket's access logs can be written to another bucket. That bucket must exist (NoSuchBucket)
// and have the same owner and region (InvalidArgument). LogTarget does not check its policy, because tools set the
// policy and the logging in any order. PutLog applies the policy that exists then.
func (s *Store) LogTarget(ctx context.Context, source Bucket, target string) error {
	b, err := s.lookupBucket(ctx, target)
	if err != nil {
		return err
	}
	switch {
	case b.Owner != source.Owner:
		return errs.New(errs.InvalidArgument, "logging", target, "The owner for the bucket to be logged and the target bucket must be the same.")
	case b.Region != source.Region:
		return errs.New(errs.InvalidArgument, "logging", target, "The bucket to be logged and the target bucket must be in the same region.")
	}
	return nil
}

// mayLog returns the key that policies use to authorize access logs with a prefix. This is either the prefix itself or,
// if mayLog returns "", the full key, which begins with the prefix. Policies are written in both ways.
func (s *Store) mayLog(ctx context.Context, acct Account, b *Bucket, prefix string) (storage.Key, error) {
	if prefix != "" && s.authorize(ctx, acct, b, storage.Key(prefix)) == nil {
		return storage.Key(prefix), nil
	}
	return "", s.authorize(ctx, acct, b, storage.Key(prefix+"2006-01-02-15-04-05-0123456789ABCDEF"))
}

// PutLog writes an object with access logs of the owner's bucket source, under a prefix. The policy of the destination
// bucket must allow this to the logging service.
func (s *Store) PutLog(ctx context.Context, source, owner, prefix string, in *PutInput) error {
	b, err := s.lookupBucket(ctx, in.Bucket)
	if err != nil {
		return err
	}
	acct := LogDelivery(source, owner)
	if acct.Request.JudgedAs, err = s.mayLog(ctx, acct, &b, prefix); err != nil {
		return err
	}
	acct.overdraft = true
	_, err = s.PutObject(ctx, acct, in)
	return err
}
