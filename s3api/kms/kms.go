// Package kms stores the keys that encrypt objects, and creates and opens envelopes for them. A
// change is effective on every gateway when the call returns.
//
// Keys encrypt other keys. An object's data key is encrypted with a bucket key or a master key, a
// bucket key with a master key, the master keys with the ring key, and that with the seal key,
// which is not in the metadata. So a new seal key changes one row, a new version of a master key
// changes the rows of bucket keys, and neither touches an object.
//
// The rows are stored with those of package iam in the system group, under kms/. A row is a byte
// for its format, which is 1, and JSON:
//
//	kms/ring               the ring key, sealed with the seal key
//	kms/k/ID               a master key: its owner, its state, its versions, each sealed with the ring key; ID is a UUID, or "store" for the one that SSE-S3 uses
//	kms/a/NUMBER/NAME      the master key of an account's alias
//	kms/b/BUCKET/ID        a bucket key, sealed by a master key; BUCKET is 16 hex digits
//	kms/s/NAME             an external key service with its credentials, sealed with the ring key
//
// An envelope names the master key that seals it, and its version: a number, or the response of the
// key service for a key that was generated here. So a key service is called once in some minutes
// and not for every object, and envelopes of all key services are bound to their context in the
// same way.
//
// Before anything is encrypted with a key of an external service, the service must have decrypted
// the envelope again. Otherwise, a proxy that responds with 200 and nonsense would cost data later.
//
// No version of a key is forgotten while something needs it. After a rotation, the store's own key
// drops its previous versions, once all bucket keys have been checked. A gateway may have sealed a
// new bucket key with the previous version and store it only after that check. So the command that
// stores a bucket key requires that the row of the master key has not changed.
//
// Opened keys are remembered for at most five minutes, and only while the configuration is
// unchanged. So a disabled key is rejected everywhere when the call returns, while an external key
// service that is down is noticed after minutes.
package kms

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
)

// Meta is the metadata plane: *metaclient.Client.
type Meta interface {
	Configuration(ctx context.Context, fn func(sysstate.Reader) error) error
	System(ctx context.Context, fn func(sysstate.Reader) error) error
	Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error)
	ConfigMark() (mark uint64, ok bool)
}

// Config of a Service. Meta and Seal are required.
type Config struct {
	Meta Meta
	// Root returns the operator's seal keys, the current one first. If it is nil or returns none, the store's own seal
	// keys seal the ring key.
	Root func() ([]seal.Key, error)
	// Seal returns the keys with which the store seals secrets, the current one first. The others open secrets that were
	// sealed before.
	Seal   func() ([]seal.Key, error)
	Open   func(*ExternalService) (Wrapper, error) // creates the client of a key service; nil: there are no key services
	Region string                                  // of the store, for ARNs; "": us-east-1
	Now    func() time.Time                        // nil: time.Now
	// Time returns the store's time, by which keys are deleted and rotated. While it is nil or the time is unknown, no key
	// is.
	Time   func() topology.Time
	Logger *slog.Logger        // nil: slog.Default
	Era    func() topology.Era // of the metadata; nil: it never changes
	// Made is called after the ring key, the first key of the store, has been generated: the operator should save it. It
	// may be nil.
	Made func()
	// Kept returns the files named RecoveryFileName of this node's drives, which contain keys that restored metadata
	// lacks. nil: there are none.
	Kept func() [][]byte
	// Copied reports whether these files contain a version of a master key, and has them written if not. It may be nil.
	Copied func(id string, version uint32) bool
	// Needed reports whether a key must stay although its deletion is due. It may take long, and may be nil.
	Needed func(context.Context, PendingKey) (bool, error)
}

// Service manages the keys of a store. It is safe for concurrent use.
type Service struct {
	cfg      Config
	ring     atomic.Pointer[cachedRing]
	memory   memory
	external externalClients
	watched  watched

	reported struct { // problems with single rows that the log knows: see report
		sync.Mutex
		m map[string]bool
	}
	kept struct {
		turn *semaphore.Weighted // held by takeKept; it protects next
		next time.Time           // when takeKept may read the keys from the drives again
	}
}

// New returns a Service. It reads nothing.
func New(cfg Config) *Service {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Time == nil {
		cfg.Time = func() topology.Time { return topology.Time{} }
	}
	if cfg.Era == nil {
		cfg.Era = func() topology.Era { return 0 }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Region == "" {
		cfg.Region = "us-east-1"
	}
	s := &Service{cfg: cfg, memory: newMemory(), external: newExternalClients(cfg)}
	s.kept.turn = semaphore.NewWeighted(1)
	return s
}

// now returns the current time, truncated to seconds as in KMS responses.
func (s *Service) now() time.Time { return s.cfg.Now().UTC().Truncate(time.Second) }

// Caller contains the principal and the action of a request to use a master key.
type Caller struct {
	Account  string           // canonical user ID
	Identity *policy.Identity // nil: the account itself
	Action   string           // kms:GenerateDataKey to write, kms:Decrypt to read
	Keys     policy.Keys      // condition keys of the request; nil: none
	Named    string           // the key as the request names it; "": it names none
	ViaS3    bool             // the request came to S3
	Internal bool             // the store itself acts for the account, and no policy applies
}

// Find returns the ARN of the master key that a request or the configuration of a bucket names, if the caller is
// allowed to use it. master is an ID, an ARN, or an alias of the caller's account. An empty master means the
// alias/aws/s3 of the account, whose key Find creates at first use.
//
// Errors are S3 errors: AccessDenied, KMS.NotFoundException, KMS.DisabledException and similar. Objects with SSE-S3 do
// not need Find.
func (s *Service) Find(ctx context.Context, who Caller, master string) (arn string, err error) {
	number := policy.AccountNumber(who.Account)
	if master == "" || master == managedAlias {
		if err := s.ensureManaged(ctx, who.Account); err != nil {
			return "", err
		}
		master = managedAlias
	}
	m, err := s.master(ctx, number, master)
	if err != nil {
		return "", err
	}
	who.ViaS3, who.Named = true, master
	if !who.Internal {
		if err := s.may(ctx, who, m); err != nil {
			return "", err
		}
	}
	return m.arn, m.usable()
}

// may checks the policies of the caller and of the key.
func (s *Service) may(ctx context.Context, who Caller, m *master) error {
	keys := &keyConditions{ctx: ctx, s: s, who: &who, m: m}
	v := policy.Decide(who.Identity, m.row.Account, m.policy, &policy.Request{Principal: who.Account, Action: who.Action, Resource: m.arn, Keys: keys})
	if keys.err != nil {
		return keys.err
	}
	if v.Allowed {
		return nil
	}
	return errs.Newf(errs.AccessDenied, "kms", m.arn, "%s is not allowed: %s", who.Action, v.By)
}
