package iam

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// The records of an account are spread over 256 rows, by the first byte of a digest. They outlive their users. The
// digests do not depend on the store, so a secondary can use them. They are sealed, because they would help to guess
// a secret.

const (
	revocationsPrefix = "revocations/"
	revocationIDBytes = 8
	revocationsPerRow = 400 // about 100,000 in an account, with 200 bytes each
)

type revocationsRow struct {
	Entries []byte `json:"entries"` // []revocationEntry as JSON, oldest first, sealed with the identity key
}

type revocationEntry struct {
	Subject string `json:"subject"`       // a digest
	Key     string `json:"key,omitempty"` // a digest of the access key that had the secret
	ID      string `json:"id"`
	At      int64  `json:"at"`              // Unix seconds
	Owner   string `json:"owner,omitempty"` // ID of the user, or of a service account's parent
	Source  string `json:"source,omitempty"`
	Pruned  bool   `json:"pruned,omitempty"`
	Leaked  bool   `json:"leaked,omitempty"` // by RevokeKey; earlier releases ignore and drop it
}

func (e revocationEntry) isSame(other revocationEntry) bool {
	return e.Subject == other.Subject && e.Key == other.Key
}

// isLoss reports whether the entry stands for the unknown entries of a damaged row. It matches everything in that row.
func (e revocationEntry) isLoss() bool { return e.Subject == "" }

func revocationsPurpose(key string) string { return "iam " + key }

// locateRevocation returns the key of the row for a record, and the fields that identify its entry.
func locateRevocation(account string, what Revocable) (key string, e revocationEntry) {
	subject, accessKey := sha256.Sum256([]byte(what.subject)), sha256.Sum256([]byte(what.accessKey))
	return fmt.Sprintf("%s%s/%02x", revocationsPrefix, account, subject[0]),
		revocationEntry{Subject: fmt.Sprintf("%x", subject[1:13]), Key: fmt.Sprintf("%x", accessKey[:8])}
}

// addRevocation replaces or adds an entry. A full row loses the oldest entry of the owner who has the most, so that a
// user who creates and deletes many keys displaces only its own records.
func addRevocation(list []revocationEntry, e revocationEntry) []revocationEntry {
	if list = append(slices.DeleteFunc(list, e.isSame), e); len(list) <= revocationsPerRow {
		return list
	}
	counts, most := map[string]int{}, 0
	for _, e := range list {
		counts[e.Owner]++
		most = max(most, counts[e.Owner])
	}
	i := slices.IndexFunc(list, func(e revocationEntry) bool { return counts[e.Owner] == most })
	return slices.Delete(list, i, i+1)
}

// revocationRows reads and writes the records in a transaction.
type revocationRows struct {
	s     *Service
	t     *rows.Tx
	seals *seal.Key // nil: not needed yet
}

// identityKey creates the key if a user is disabled before the store has any secret. The Service must not remember
// that one, because the transaction can still fail.
func (r *revocationRows) identityKey() (*seal.Key, error) {
	if r.seals != nil {
		return r.seals, nil
	}
	key, err := r.s.identityKey(r.t)
	if errs.Is(err, errs.NotFound) {
		key = seal.NewKey()
		err = r.s.putIdentityKey(r.t, &key)
	}
	if err == nil {
		r.seals = &key
	}
	return r.seals, err
}

func (r *revocationRows) read(key string) (list []revocationEntry, err error) {
	row, err := rows.Get[revocationsRow](r.t, key)
	if row == nil {
		return nil, err
	}
	var seals *seal.Key
	if err == nil {
		if seals, err = r.identityKey(); err != nil && !errs.Is(err, errs.Corrupt) {
			return nil, err
		}
	}
	if err == nil {
		row.Entries, err = seals.Open(row.Entries, revocationsPurpose(key))
	}
	if err == nil {
		err = json.Unmarshal(row.Entries, &list)
	}
	if err != nil { // damage must neither prevent a revocation nor undo one
		r.s.damaged(key, err)
		return []revocationEntry{{}}, nil
	}
	return list, nil
}

func (r *revocationRows) write(key string, list []revocationEntry) error {
	if len(list) == 0 {
		return r.t.Remove(key)
	}
	seals, err := r.identityKey()
	if errs.Is(err, errs.Corrupt) { // an operator must still be able to revoke
		r.s.damaged(identityKeyRow, err)
		return nil
	} else if err != nil {
		return err
	}
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return r.t.Put(key, &revocationsRow{seals.Seal(text, revocationsPurpose(key))})
}
