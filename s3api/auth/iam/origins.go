package iam

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/codec/seal"
)

// An origin is one secret of an access key, or one password: OWNER/ACCESSKEY:SERIAL, without an access key for a
// password. OWNER is the ID of the user, or the number of the account. The serial tells the secrets of a key apart, and
// is empty before format 5. Sessions, share links and replication rules contain their origin. Keys and passwords have a
// row that names the origin which created them, so that a revocation can follow the whole chain.
// For the keys of the configuration, see configuredkeys.go.

const originsPrefix = "origins/"

// originRow outlives its key or password, because everything that these have created does.
// So each replaced secret leaves about 150 bytes, usually until its user is deleted.
type originRow struct {
	By      string `json:"by,omitempty"`      // "": an external login, or unknown
	Creator bool   `json:"creator,omitempty"` // another row names this one, so it even outlives its user
	Revoked bool   `json:"revoked,omitempty"`
}

func (r *originRow) outlivesUser() bool { return r.Creator || r.Revoked }

func originOf(owner, accessKey, serial string) string { return owner + "/" + accessKey + ":" + serial }

func (k *keyRow) origin(accessKey string) string {
	return originOf(cmp.Or(k.User, k.Account), accessKey, k.Serial)
}

// UnknownOrigin stands for the origin of a user's sessions, links and rules from releases that did not record it.
func UnknownOrigin(userID string) string { return originOf(userID, "", "unknown") }

// IsUnknownOrigin reports whether an origin is a result of UnknownOrigin.
func IsUnknownOrigin(origin string) bool { return strings.HasSuffix(origin, UnknownOrigin("")) }

// As returns the directory for the requests of a caller, who becomes the origin of new keys and passwords.
// nil: they have none.
func (d *Directory) As(caller *policy.Identity) *Directory {
	c := *d
	c.caller = caller
	return &c
}

// newSerial records that the caller creates a secret. It reads the caller's row in the same transaction, so a request
// that a revocation overtakes creates nothing.
func (d *Directory) newSerial(t *rows.Tx, owner, accessKey string) (string, error) {
	creator, err := d.callerOrigin(t)
	if err != nil {
		return "", err
	}
	serial, row := rand.Text()[:10], &originRow{By: creator}
	if creator != "" {
		by, err := rows.GetOrNew[originRow](t, originsPrefix+row.By)
		switch {
		case err != nil:
		case by.Revoked && IsConfiguredOrigin(creator):
			err = refuse(InvalidInput, "The credentials of this request were revoked: replace them in the configuration of every node")
		case by.Revoked:
			err = refuse(InvalidInput, "The credentials of this request were revoked")
		case !by.Creator:
			by.Creator = true
			err = t.Put(originsPrefix+row.By, by)
		}
		if err != nil {
			return "", err
		}
	}
	return serial, t.Put(originsPrefix+originOf(owner, accessKey, serial), row)
}

// storeKey writes the row of a key, which gets a new origin with a new secret. A revoked key also gets one when it is
// activated, so that its old sessions stay ended. seals may be nil if the secret is unchanged.
func (d *Directory) storeKey(t *rows.Tx, id string, row *keyRow, seals *seal.Key) (err error) {
	fresh := true
	if old, damage := rows.Get[keyRow](t, secretKey(id)); old != nil && damage == nil {
		if err := keepOrigin(t, old.origin(id)); err != nil {
			return err
		}
		revoked, damage := isRevokedOrigin(t, old.origin(id))
		row.Serial = old.Serial
		fresh = (revoked && old.Revoked || damage != nil) && !row.Revoked || seals != nil && !hasSameSecret(seals, id, old, row)
	}
	if fresh {
		if row.Serial, err = d.newSerial(t, cmp.Or(row.User, row.Account), id); err != nil {
			return err
		}
	}
	return t.Put(secretKey(id), row)
}

func hasSameSecret(seals *seal.Key, id string, a, b *keyRow) bool {
	one, errOne := seals.Open(a.Secret, secretPurpose(id))
	other, errOther := seals.Open(b.Secret, secretPurpose(id))
	return errOne == nil && errOther == nil && subtle.ConstantTimeCompare(one, other) == 1
}

// keepOrigin gives a key from before format 5 its row, so that it can still be revoked when it is gone.
func keepOrigin(t *rows.Tx, origin string) error {
	if exists, err := t.Has(originsPrefix + origin); exists || err != nil {
		return err
	}
	return t.Put(originsPrefix+origin, &originRow{})
}

// originsRemovedMax keeps the deletion of a user within one transaction. Further rows stay, and have no effect.
const originsRemovedMax = 32

// removeOrigins removes the rows of a deleted user that are no part of a chain, and record no revocation.
func removeOrigins(t *rows.Tx, userID string) error {
	page, _, err := t.Reader.IdentityPage(originsPrefix+userID+"/", "", originsRemovedMax)
	for i := 0; i < len(page) && err == nil; i++ {
		row, damage := rows.GetOrNew[originRow](t, page[i].Key)
		if damage != nil || !row.outlivesUser() {
			err = t.Remove(page[i].Key)
		}
	}
	return err
}

func isRevokedOrigin(t *rows.Tx, origin string) (bool, error) {
	row, err := rows.Get[originRow](t, originsPrefix+origin)
	return row != nil && row.Revoked, err
}

// Mark returns a number that stays the same while no user, permission or revocation changes. It counts only if leased.
func (s *Service) Mark() (mark uint64, leased bool) { return s.cfg.Meta.ConfigMark() }
