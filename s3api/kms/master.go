package kms

import (
	"context"
	"encoding/binary"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/codec/seal"
)

// master is a master key that is ready to seal and open. It does not change after its creation.
type master struct {
	id     string
	arn    string // "" for the store's own key
	row    *masterRow
	policy *policy.Policy // its own; nil: none
	// versions are the keys by version number. Several keys have the same number if the metadata was restored from before
	// a rotation and the key was then rotated again. In this case, clients have envelopes of each.
	versions map[uint32][]*secret
	last     *secret // the version that seals; nil: it cannot be decrypted, or the key is an external one
	damaged  error   // the reason why some versions are missing from versions; nil: none is missing
	spare    *crypt.RecoveryKey
}

// usable returns an error if the key cannot be used now.
func (m *master) usable() error {
	switch {
	case !m.row.DeleteAt.IsZero():
		return refuse(InvalidState, "%s is pending deletion.", m.arn)
	case m.row.Disabled:
		return refuse(Disabled, "%s is disabled.", m.arn)
	}
	return nil
}

func (s *Service) arn(account, what string) string {
	return "arn:aws:kms:" + s.cfg.Region + ":" + policy.AccountNumber(account) + ":" + what
}

func noKey(name string) error {
	return refusal(NotFound, errMissing, "Key '%s' does not exist", clip(name))
}

// clip limits how much of a caller's input is repeated in an error.
func clip(s string) string { return s[:min(len(s), 300)] }

// nameBytesMax limits the length of a key name, which can be an ARN with an alias.
const nameBytesMax = 2048

// named returns the ID of a key from its ID, ARN or alias. An alias without an account belongs to the account with this
// number. If number is "", only IDs and ARNs are valid.
func (s *Service) named(ctx context.Context, number, name string) (id string, err error) {
	said := name
	if len(name) > nameBytesMax {
		return "", noKey(name)
	}
	if rest, ok := strings.CutPrefix(name, "arn:aws:kms:"); ok {
		// Region, account, resource. The region is ignored: the keys stay the same when the store's region is renamed.
		part := strings.SplitN(rest, ":", 3)
		if len(part) != 3 {
			return "", noKey(said)
		}
		number = part[1]
		var isKey bool
		if name, isKey = strings.CutPrefix(part[2], "key/"); isKey && !isID(name) {
			return "", noKey(said)
		}
	}
	if alias, ok := strings.CutPrefix(name, aliasPrefix); ok {
		if number == "" || !isAliasName(alias) {
			return "", noKey(said)
		}
		found, err := remember(ctx, s, what{'a', 0, number + "/" + alias}, func(t *tx) (*aliasRow, error) { return get[aliasRow](t, aliasKey(number, alias)) },
			func(_ context.Context, row *aliasRow) (*string, error) {
				if row == nil {
					return nil, refuse(NotFound, "Alias %s is not found.", s.arnOfNumber(number, said))
				}
				return &row.Key, nil
			})
		if err != nil {
			return "", err
		}
		return *found, nil
	}
	if !isID(name) {
		return "", noKey(said)
	}
	if number == "" {
		return name, nil
	}
	m, err := s.byID(ctx, name)
	if err == nil && policy.AccountNumber(m.row.Account) != number {
		err = noKey(said)
	}
	return name, err
}

func (s *Service) arnOfNumber(number, alias string) string {
	return "arn:aws:kms:" + s.cfg.Region + ":" + number + ":" + clip(strings.TrimPrefix(alias, "arn:aws:kms:"))
}

// master returns a master key by its ID, ARN or alias.
func (s *Service) master(ctx context.Context, number, name string) (*master, error) {
	return confirmMissing(ctx, func(ctx context.Context) (*master, error) {
		id, err := s.named(ctx, number, name)
		if err != nil {
			return nil, err
		}
		return s.byID(ctx, id)
	})
}

// creationPause is the time between lookups of a key that another node has just created. Until that is acknowledged,
// the configuration here can lack it.
const creationPause = 50 * time.Millisecond

// byID returns a master key by its ID. It creates the store's own key at first use.
func (s *Service) byID(ctx context.Context, id string) (*master, error) {
	if m := recall[master](ctx, s, what{'m', 0, id}); m != nil {
		return m, nil
	}
	ring, err := s.ringKey(ctx)
	if err != nil {
		return nil, err
	}
	for created := false; ; created = true {
		m, err := remember(ctx, s, what{'m', 0, id}, func(t *tx) (*masterRow, error) { return get[masterRow](t, masterKey(id)) },
			func(_ context.Context, row *masterRow) (*master, error) {
				if row == nil {
					return nil, noKey(id)
				}
				return s.open(&ring, id, row), nil
			})
		if id != storeID || !Is(err, NotFound) {
			return m, err
		}
		if created && !retry.Sleep(ctx, creationPause) {
			return nil, errs.Wrap(errs.Unavailable, operation, "", ctx.Err())
		}
		if err := s.makeStores(ctx, &ring); err != nil {
			return nil, err
		}
	}
}

// makeStores creates the store's own master key if there is none.
func (s *Service) makeStores(ctx context.Context, ring *seal.Key) error {
	now, err := s.storeTime(ctx)
	if err != nil {
		return err
	}
	first := newVersion(ring, storeID, 1, now)
	return s.change(ctx, func(t *tx) error {
		if row, err := get[masterRow](t, masterKey(storeID)); err != nil || row != nil {
			return err
		}
		return t.put(masterKey(storeID), &masterRow{Created: now, Versions: []version{first}})
	})
}

func versionPurpose(id string, n uint32) string {
	return "kms key " + id + " " + string(binary.BigEndian.AppendUint32(nil, n))
}

func newVersion(ring *seal.Key, id string, n uint32, made time.Time) version {
	k := seal.NewKey()
	return version{Number: n, Key: ring.Seal(k[:], versionPurpose(id, n)), Made: made}
}

// open returns the master key of a row. If a version cannot be decrypted, only data sealed with that version is
// unreadable. A policy that cannot be parsed denies everything, because it may have contained a denial.
func (s *Service) open(ring *seal.Key, id string, row *masterRow) *master {
	m := &master{id: id, row: row, versions: map[uint32][]*secret{}}
	if id != storeID {
		m.arn = s.arn(row.Account, "key/"+id)
	}
	for i, v := range row.Versions {
		plain, err := ring.Open(v.Key, versionPurpose(id, v.Number))
		if err != nil || len(plain) != len(secret{}) {
			m.damaged = &errs.Error{Kind: errs.Corrupt, Op: operation, Subject: id, Detail: "the key is damaged: restore it with 'cairn keys import keys.json --passphrase @passphrase.txt'", Err: err}
			continue
		}
		k := secret(plain)
		m.versions[v.Number] = append(m.versions[v.Number], &k)
		if i == len(row.Versions)-1 {
			m.last = &k
		}
	}
	if m.damaged != nil {
		s.report("key "+id, m.damaged)
	}
	if m.last != nil || row.Service != "" {
		m.spare = newRecoveryKey(ring, m)
	}
	if row.Policy != "" {
		p, err := policy.ParseKey([]byte(row.Policy), row.Principals)
		if err != nil {
			s.cfg.Logger.Error("cannot read key policy, denying all access to the key", "key", m.arn, "err", err)
			p = policy.Broken()
		}
		m.policy = p.Named("the policy of the key")
	}
	return m
}

// current returns the key with which a master key seals now, and the reference to it in envelopes.
func (s *Service) current(ctx context.Context, m *master) (*secret, []byte, error) {
	if m.row.Service != "" {
		return s.wrapped(ctx, m)
	}
	if m.last == nil {
		return nil, nil, m.damaged
	}
	return m.last, binary.BigEndian.AppendUint32(nil, m.row.Versions[len(m.row.Versions)-1].Number), nil
}

// sealedBy returns the candidates for the key that sealed an envelope of a master key. There is at least one unless it
// returns an error.
func (s *Service) sealedBy(ctx context.Context, m *master, ref []byte) ([]*secret, error) {
	if m.row.Service != "" {
		k, err := s.unwrapped(ctx, m, ref)
		return []*secret{k}, err
	}
	if len(ref) == 4 {
		if keys := m.versions[binary.BigEndian.Uint32(ref)]; len(keys) > 0 {
			return keys, nil
		}
	}
	if m.damaged != nil {
		return nil, m.damaged
	}
	return nil, refusal(InvalidCiphertext, errMissing, "The envelope is of a version of %s that is not there", m.arn)
}

// put seals a text with a master key.
func (s *Service) put(ctx context.Context, m *master, text []byte, d domain, enc map[string]string) ([]byte, error) {
	by, ref, err := s.current(ctx, m)
	if err != nil {
		return nil, err
	}
	return sealEnvelope(m.id, ref, by, text, d, enc), nil
}

// take opens an envelope that put has sealed.
func (s *Service) take(ctx context.Context, m *master, e *envelope, d domain, enc map[string]string) ([]byte, error) {
	keys, err := s.sealedBy(ctx, m, e.ref)
	if err != nil {
		return nil, err
	}
	for _, by := range keys {
		var text []byte
		if text, err = e.open(by, d, enc); err == nil {
			return text, nil
		}
	}
	return nil, refusal(InvalidCiphertext, err, "The ciphertext is damaged, or was made with another encryption context")
}
