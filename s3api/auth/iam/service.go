package iam

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Service manages the identities of a store. It is safe for concurrent use.
type Service struct {
	cfg      Config
	accounts map[string]Account  // by their 12 digits
	named    map[string]*Managed // the AWS managed policies, by name in lower case
	names    []string            // the keys of named, sorted
	key      atomic.Pointer[seal.Key]
	found    memory
	// credentials is separate from found, because clients can send any name as an access key.
	credentials memory
	limits      memory // of accounts, by their canonical user IDs
	compiled    compiled
	uses        uses
	wrong       Failures // wrong passwords
	turns       turns
	hashing     chan struct{} // see Hash
	damage      struct {
		mu   sync.Mutex
		told map[string]bool // rows that were already logged
	}
	partlyDisabled atomic.Pointer[[]*Entity] // nil: not known yet
}

// New returns a Service. It reads nothing.
func New(cfg Config) (*Service, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Region == "" {
		cfg.Region = "us-east-1"
	}
	s := &Service{cfg: cfg, accounts: map[string]Account{}, named: namedByAWS(), hashing: make(chan struct{}, 1)}
	s.wrong.Max, s.wrong.Pause = wrongPasswordsMax, wrongPasswordPause
	for name := range s.named {
		s.names = append(s.names, name)
	}
	slices.Sort(s.names)
	for _, a := range cfg.Accounts {
		number := policy.AccountNumber(a.ID)
		if other, ok := s.accounts[number]; ok {
			return nil, errs.Newf(errs.InvalidArgument, "iam", a.Name, "the accounts %s and %s both have the number %s: give one of them another id", other.Name, a.Name, number)
		}
		s.accounts[number] = a
	}
	return s, nil
}

// Now returns the current time, truncated to seconds as in IAM responses.
func (s *Service) Now() time.Time { return s.cfg.Now().UTC().Truncate(time.Second) }

// Region returns the region that is reported for the last use of access keys.
func (s *Service) Region() string { return s.cfg.Region }

// Since returns when the store, and with it its accounts, was created.
func (s *Service) Since(ctx context.Context) (made time.Time, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		store, err := r.Store()
		if err == nil {
			made = time.UnixMilli(store.CreatedMs).UTC()
		}
		return err
	})
	return made, err
}

// sealedRow stores the identity key.
type sealedRow struct {
	Key []byte `json:"key"`
}

const identityKeyPurpose = "iam identity key"

func secretPurpose(accessKey string) string { return "iam secret of " + accessKey }

// IdentityKey returns the key that seals the secrets of access keys and the session tokens. It is created at first use.
// It never changes, so that a new seal key of the store changes only one row.
func (s *Service) IdentityKey(ctx context.Context) (key seal.Key, err error) {
	if k := s.key.Load(); k != nil {
		return *k, nil
	}
	err = s.view(ctx, func(t *rows.Tx) error {
		key, err = s.identityKey(t)
		return err
	})
	if !errs.Is(err, errs.NotFound) {
		return key, err
	}
	made := seal.NewKey()
	err = s.changeLocal(ctx, func(t *rows.Tx) error {
		key, err = s.identityKey(t)
		if !errs.Is(err, errs.NotFound) {
			return err
		}
		key = made
		return s.putIdentityKey(t, &made)
	})
	return key, err
}

func (s *Service) putIdentityKey(t *rows.Tx, key *seal.Key) error {
	seals, err := s.seals()
	if err != nil {
		return err
	}
	return t.Put(identityKeyRow, &sealedRow{seals[0].Seal(key[:], identityKeyPurpose)})
}

func (s *Service) seals() ([]seal.Key, error) {
	keys, err := s.cfg.Seal()
	if err == nil && len(keys) == 0 {
		err = errs.New(errs.Unavailable, "iam", "", "the store has no key to seal secrets with")
	}
	return keys, err
}

// identityKey reads the identity key. NotFound: it has not been created yet.
func (s *Service) identityKey(t *rows.Tx) (seal.Key, error) {
	if k := s.key.Load(); k != nil {
		return *k, nil
	}
	row, err := rows.Get[sealedRow](t, identityKeyRow)
	if err != nil {
		return seal.Key{}, err
	}
	if row == nil {
		return seal.Key{}, errs.New(errs.NotFound, "iam", "", "the store has no identity key yet")
	}
	seals, err := s.seals()
	if err != nil {
		return seal.Key{}, err
	}
	key, _, err := unseal(row, seals)
	if err == nil {
		s.key.Store(&key)
	}
	return key, err
}

// unseal opens the identity key with one of the store's keys, and returns the index of that key.
func unseal(row *sealedRow, seals []seal.Key) (key seal.Key, by int, err error) {
	for i, k := range seals {
		var plain []byte
		if plain, err = k.Open(row.Key, identityKeyPurpose); err == nil && len(plain) == len(key) {
			return seal.Key(plain), i, nil
		}
	}
	return key, 0, &errs.Error{Kind: errs.Corrupt, Op: "iam", Subject: "the identity key", Err: err,
		Detail: "no seal key of this store opens it, so no user can sign in: the metadata may have been restored without its key file"}
}

// Reseal seals the identity key with the store's current seal key if a previous one sealed it. This is the case after a
// single-node store became a cluster, or after the cluster CA changed.
func (s *Service) Reseal(ctx context.Context) error {
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		row, err := rows.Get[sealedRow](t, identityKeyRow)
		if err != nil || row == nil {
			return err
		}
		seals, err := s.seals()
		if err != nil {
			return err
		}
		key, by, err := unseal(row, seals)
		if err != nil || by == 0 {
			return err
		}
		return t.Put(identityKeyRow, &sealedRow{seals[0].Seal(key[:], identityKeyPurpose)})
	})
}

// damagedMax limits how many damaged rows are remembered as logged.
const damagedMax = 1000

// damaged logs a row that cannot be read, once.
func (s *Service) damaged(what string, err error) {
	s.damage.mu.Lock()
	defer s.damage.mu.Unlock()
	if s.damage.told[what] || len(s.damage.told) >= damagedMax {
		return
	}
	if s.damage.told == nil {
		s.damage.told = map[string]bool{}
	}
	s.damage.told[what] = true
	s.cfg.Logger.Error("an identity is damaged and gives no rights", "what", what, "error", err)
}
