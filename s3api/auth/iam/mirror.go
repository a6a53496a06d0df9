package iam

import (
	"context"
	"slices"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/s3api/rules/limit"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
)

// readOnlyKey is the row that exists while another store decides about users and permissions.
const readOnlyKey = "r"

type readOnlyRow struct {
	Why string `json:"why,omitempty"`
}

// SetReadOnly makes all changes of users and permissions fail with the message why, or allows them again for "".
func SetReadOnly(t *rows.Tx, why string) error {
	if why == "" {
		return t.Remove(readOnlyKey)
	}
	return t.Put(readOnlyKey, &readOnlyRow{why})
}

func readOnly(t *rows.Tx) (string, error) {
	row, err := rows.GetOrNew[readOnlyRow](t, readOnlyKey)
	if err != nil {
		return "", err
	}
	return row.Why, nil
}

func (s *Service) closedReason(ctx context.Context) (why string, err error) {
	if s.cfg.Closed == nil {
		return "", nil
	}
	return s.cfg.Closed(ctx)
}

// ReadOnly returns the message of Config.Closed or SetReadOnly, or "".
func (s *Service) ReadOnly(ctx context.Context) (why string, err error) {
	if why, err = s.closedReason(ctx); why != "" || err != nil {
		return why, err
	}
	err = s.view(ctx, func(t *rows.Tx) error {
		why, err = readOnly(t)
		return err
	})
	return why, err
}

// exportedKinds are the first letters of the rows that another store can have as well. The identity key, and with it
// all sessions, and the times of last use belong to one store.
func exportedKinds() []string {
	return strings.Fields("a b e g k l ldap ldapdisabled ldapnames ldapusers m n o origins p revocations u w x")
}

// IsCredentialRow reports whether an exported row lets a user sign in.
func IsCredentialRow(key string) bool {
	return strings.HasPrefix(key, "k/") || strings.HasPrefix(key, "w/") || key == ldapKey
}

// IsSealedRow reports whether a row has a secret, which Export returns in plain text.
func IsSealedRow(key string) bool {
	return IsCredentialRow(key) || strings.HasPrefix(key, revocationsPrefix)
}

// secretOf returns the sealed field of a row that IsSealedRow reports, and its purpose.
func secretOf(key string, row any) (secret *[]byte, purpose string) {
	if k, is := row.(*keyRow); is {
		return &k.Secret, secretPurpose(key[2:])
	}
	if r, is := row.(*revocationsRow); is {
		return &r.Entries, revocationsPurpose(key)
	}
	if l, is := row.(*LDAP); is {
		return &l.Password, ldapPasswordPurpose
	}
	return &row.(*loginRow).Digest, passwordPurpose(key[2:])
}

// Export returns the rows of all users and permissions by their keys, with their secrets in plain text. It omits
// access keys and passwords that are damaged, because they grant nothing.
func (s *Service) Export(r sysstate.Reader) (map[string][]byte, error) {
	all := map[string][]byte{}
	for _, kind := range exportedKinds() {
		for after, more := "", true; more; {
			var page []sysstate.Identity
			var err error
			if page, more, err = r.IdentityPage(kind+"/", after, 1000); err != nil {
				return nil, err
			}
			for _, id := range page {
				value := id.Row.Value
				if after = id.Key; IsSealedRow(id.Key) {
					key, err := s.identityKey(rows.New(r, operation))
					if err != nil {
						return nil, err
					}
					if value, err = unsealRow(&key, id.Key, value); err != nil {
						s.damaged(id.Key, err)
						continue
					}
				}
				all[id.Key] = value
			}
		}
	}
	return all, nil
}

func unsealRow(with *seal.Key, key string, value []byte) (_ []byte, err error) {
	row := rowOf(key)
	if err := decode(key, value, row); err != nil {
		return nil, err
	}
	secret, purpose := secretOf(key, row)
	if *secret, err = with.Open(*secret, purpose); err != nil {
		return nil, err
	}
	return rows.Encode(row, topology.FormatNewest) // the row has only the fields of this store's format
}

// Import writes a row from Export of another store, or removes it if value is empty. with is the result of IdentityKey.
// It adds up to two rows to the transaction. InvalidArgument: this store cannot keep the row. Nothing was changed,
// except that an outdated key or password may have been removed.
func Import(t *rows.Tx, with seal.Key, key string, value []byte) error {
	return importWith(t, &with, key, value)
}

func importWith(t *rows.Tx, with *seal.Key, key string, value []byte) error {
	kind, _, cut := strings.Cut(key, "/")
	if !cut || !slices.Contains(exportedKinds(), kind) {
		return errs.New(errs.InvalidArgument, operation, key, "the secondary does not know this kind of row: upgrade it")
	}
	if len(value) == 0 {
		if local := map[string]string{"k": usedKey(key[2:]), "e": ldapBlockKey(key[2:])}[kind]; local != "" {
			if err := t.Remove(local); err != nil {
				return err
			}
		}
		return t.Remove(key)
	}
	row := rowOf(key)
	if decode(key, value, row) != nil {
		return errs.New(errs.InvalidArgument, operation, key, "the secondary cannot read this row: run 'cairn verify' on the primary, or upgrade the secondary")
	}
	if !IsSealedRow(key) {
		return t.PutEncoded(key, value)
	}
	secret, purpose := secretOf(key, row)
	*secret = with.Seal(*secret, purpose)
	return t.Put(key, row)
}

// DescribeRow returns what an exported row is to an operator, such as "user ann", or "" if it is only a part of
// something.
func DescribeRow(key string, value []byte) string {
	row := rowOf(key)
	if row == nil || decode(key, value, row) != nil {
		return ""
	}
	switch row := row.(type) {
	case *Entity:
		return string(row.Kind) + " " + row.Name
	case *Managed:
		return "policy " + row.Name
	case *LDAP:
		return "LDAP directory " + strings.Join(row.URLs, " ")
	case *OIDC:
		return "identity provider " + row.URL
	case *mappingsRow:
		return "group mappings of account " + key[2:]
	case *blockRow:
		return "public access block of account " + key[2:]
	case *accountRow:
		if row.Limits != (limit.Set{}) {
			return "limits of account " + key[2:]
		}
	case *aliasRow:
		return "account alias " + key[2:]
	case *keyRow:
		if row.User == "" {
			return "access key " + key[2:]
		}
	}
	return ""
}

// DescribeWidening is like DescribeRow for an Import that may widen a permission. It returns "" for other ones, and for
// those that come with the change of a row that it describes.
func DescribeWidening(key string, value []byte) string {
	switch kind, name, _ := strings.Cut(key, "/"); {
	case kind == "b":
		return "public access block of account " + name
	case kind == "m":
		return "group mappings of account " + name
	case kind == "ldapdisabled":
		return "disabled directory entry " + name
	case len(value) == 0, kind == "a":
		return ""
	case kind == "k":
		return "access key " + name
	case kind == "w":
		return "password of the user with the ID " + name
	}
	return DescribeRow(key, value)
}

// DescribeLostRevocation is like DescribeWidening for an Import that undoes RevokeKey. The key may be deleted at both
// stores, so that only the row of its origin differs. It adds up to one row to the transaction.
func DescribeLostRevocation(t *rows.Tx, key string, value []byte) (string, error) {
	origin, isOrigin := strings.CutPrefix(key, originsPrefix)
	var theirs originRow
	if !isOrigin || len(value) > 0 && decode(key, value, &theirs) == nil && theirs.Revoked {
		return "", nil
	}
	if revoked, err := isRevokedOrigin(t, origin); !revoked && !errs.Is(err, errs.Corrupt) {
		return "", err
	}
	owner, accessKey, _ := splitOrigin(origin)
	if accessKey == "" {
		return "revocation of sessions of the user with the ID " + owner, nil
	}
	return "revocation of access key " + accessKey, nil
}
