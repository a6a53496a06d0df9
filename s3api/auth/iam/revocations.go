package iam

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Revocable is something that a change can revoke: a secret key, a user or a user's password.
type Revocable struct {
	subject   string // may contain a secret
	accessKey string // of a secret
}

// RevocableSecret returns the secret of an access key. Once it is revoked, no replay gives it to another key either.
func RevocableSecret(accessKey, secret string) Revocable {
	return Revocable{"secret " + secret, accessKey}
}

// RevocableUser returns a user, by its name in IAM.
func RevocableUser(name string) Revocable { return Revocable{subject: "user " + strings.ToLower(name)} }

// RevocablePassword returns any password of a user.
func RevocablePassword(user string) Revocable {
	return Revocable{subject: "password " + strings.ToLower(user)}
}

func (r Revocable) String() string {
	switch kind, name, _ := strings.Cut(r.subject, " "); kind {
	case "user":
		return "the user " + name
	case "password":
		return "the password of " + name
	}
	return "the secret of the access key " + r.accessKey
}

// Revocation is the record of a revocation.
type Revocation struct {
	ID     string // a later revocation of the same thing has another one
	Source string // see Replay
	Pruned bool
	Text   string // says what was revoked, and when
}

// Revocation returns the record that a replay of a source would undo, or nil. It prefers those of other sources.
func (d *Directory) Revocation(ctx context.Context, what Revocable, source string) (found *Revocation, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		key, own := locateRevocation(d.number, what)
		list, err := (&revocationRows{s: d.s, t: t}).read(key)
		found = findRevocation(list, own, what, source)
		return err
	})
	return found, err
}

func findRevocation(list []revocationEntry, own revocationEntry, what Revocable, source string) *Revocation {
	var found *revocationEntry
	for _, e := range list { // the newest wins, so that a confirmation ends with the next revocation
		if (e.Subject == own.Subject || e.isLoss()) && (found == nil || found.Source == source || e.Source != source) {
			found = &e
		}
	}
	if found == nil {
		return nil
	}
	text := fmt.Sprintf("%s was revoked at %s", what, time.Unix(found.At, 0).UTC().Format(time.RFC3339))
	if found.isLoss() {
		text = fmt.Sprintf("%s may have been revoked, and the records are damaged", what)
	}
	// Without the secret, because the ID ends up in files and logs.
	id := sha256.Sum256([]byte(found.ID + what.String()))
	return &Revocation{fmt.Sprintf("%x", id[:5]), found.Source, found.Pruned, text}
}

// takeOverRevocations makes the revocations of leaked keys the operator's. Otherwise, the rollback of a file that has
// already removed such a key would bring it back. It also marks them for checkNotLeaked.
func (s *Service) takeOverRevocations(ctx context.Context, origins map[string]bool) error {
	leaked := map[string]bool{}
	for origin := range origins {
		if _, accessKey, _ := splitOrigin(origin); accessKey != "" && !IsConfiguredOrigin(origin) {
			_, e := locateRevocation("", Revocable{accessKey: accessKey})
			leaked[e.Key] = true
		}
	}
	var keys []string
	err := s.view(ctx, func(t *rows.Tx) error {
		keys = nil
		return eachOfAll(t, revocationsPrefix, func(name string, _ []byte) error {
			list, err := (&revocationRows{s: s, t: t}).read(revocationsPrefix + name)
			if slices.ContainsFunc(list, func(e revocationEntry) bool { return leaked[e.Key] }) {
				keys = append(keys, revocationsPrefix+name)
			}
			return err
		})
	})
	for ; err == nil && len(keys) > 0; keys = keys[1:] {
		err = s.change(ctx, func(t *rows.Tx) error {
			records := &revocationRows{s: s, t: t}
			list, err := records.read(keys[0])
			if err != nil {
				return err
			}
			for i := range list {
				if leaked[list[i].Key] {
					list[i].ID, list[i].Source, list[i].Leaked = draw("", revocationIDBytes), "", true
				}
			}
			return records.write(keys[0], list)
		})
	}
	return err
}

// checkNotLeaked rejects a chosen secret that RevokeKey has ended in any account, unless the key has it already. A
// replay has its own rules for the records of its account, which let the operator confirm the secret.
func (d *Directory) checkNotLeaked(ctx context.Context, k ChosenKey, seals *seal.Key) error {
	return d.s.view(ctx, func(t *rows.Tx) error {
		if row, err := rows.Get[keyRow](t, secretKey(k.ID)); err == nil && row != nil {
			if secret, _ := seals.Open(row.Secret, secretPurpose(k.ID)); subtle.ConstantTimeCompare(secret, []byte(k.Secret)) == 1 {
				return nil
			}
		}
		except := ""
		if replayOf(ctx).Source != "" {
			except = d.number
		}
		leaked, err := d.s.isLeaked(t, seals, k.Secret, except)
		if leaked {
			return refuse(InvalidInput, "This secret key has leaked, and was revoked: choose a new one")
		}
		return err
	})
}

// isLeaked reports whether RevokeKey has ended a secret, of whichever access key. It ignores the stored keys of the
// account with the number except.
func (s *Service) isLeaked(t *rows.Tx, seals *seal.Key, secret, except string) (bool, error) {
	leaked, err := wasConfigured(t, seals, secret)
	for number := range s.accounts {
		if err != nil || number == except {
			continue
		}
		var list []revocationEntry
		key, own := locateRevocation(number, RevocableSecret("", secret))
		list, err = (&revocationRows{s: s, t: t, seals: seals}).read(key)
		leaked = leaked || slices.ContainsFunc(list, func(e revocationEntry) bool { return e.Leaked && e.Subject == own.Subject })
	}
	return leaked, err
}

// revocationTracker finds the revocations and their reversals in a transaction. It compares the rows before and after,
// so that no way to change a user can omit the record or the check.
type revocationTracker struct {
	revocationRows
	before, after *rows.Tx
	replay        Replay
}

// trackRevocations adds the records to a finished transaction, or refuses it.
func (s *Service) trackRevocations(ctx context.Context, t *rows.Tx) error {
	var keys []string
	for _, c := range t.Op().GetChanges() {
		if kind, _, _ := strings.Cut(c.Key, "/"); (kind == "e" || kind == "k" || kind == "w") &&
			(c.Change == metapb.IdentityChange_PUT || c.Change == metapb.IdentityChange_REMOVE) {
			keys = append(keys, c.Key)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	r := &revocationTracker{s: s, t: t, before: rows.New(t.Reader, operation), after: t, replay: replayOf(ctx)}
	err := r.before.Load(keys...)
	for _, key := range keys {
		switch kind, id, _ := strings.Cut(key, "/"); {
		case err != nil:
		case kind == "e":
			err = r.trackUser(id)
		case kind == "k":
			err = r.trackKey(id, len(keys) == 1)
		default:
			err = r.trackPassword(id)
		}
	}
	return err
}

// rowVersions returns a row before and after the transaction. A damaged row grants nothing, and counts as missing.
func rowVersions[T Entity | keyRow](r *revocationTracker, key string) (before, after *T, err error) {
	if before, err = rows.Get[T](r.before, key); errs.Is(err, errs.Corrupt) {
		before = nil
	} else if err != nil {
		return nil, nil, err
	}
	after, err = rows.Get[T](r.after, key)
	return before, after, err
}

func (r *revocationTracker) trackUser(id string) error {
	before, after, err := rowVersions[Entity](r, entityKey(id))
	u := cmp.Or(after, before)
	if err != nil || u == nil || u.Kind != KindUser {
		return err
	}
	// A file creates a user without credentials, and these have their own records. An import brings them along.
	adopted, what := u.Original != "" || u.LDAP != nil, RevocableUser(u.Name)
	switch {
	case before == nil:
		return r.restore(u.Account, what, adopted)
	case after == nil && !adopted:
	case after == nil, after.Disabled && (!before.Disabled || after.Epoch != before.Epoch || after.Name != before.Name):
		return r.revoke(u.Account, id, what)
	case before.Disabled && !after.Disabled:
		return r.restore(u.Account, what, true)
	}
	return nil
}

// trackKey examines an access key. alone means that the transaction changes no other key or user.
func (r *revocationTracker) trackKey(id string, alone bool) error {
	before, after, err := rowVersions[keyRow](r, secretKey(id))
	if err != nil {
		return err
	}
	seals, err := r.s.identityKey(r.before)
	if errs.Is(err, errs.Corrupt) || errs.Is(err, errs.NotFound) { // no key works, and they can still be deleted
		return nil
	} else if err != nil {
		return err
	}
	secretOf := func(row *keyRow) string {
		if row == nil {
			return ""
		}
		secret, _ := seals.Open(row.Secret, secretPurpose(id)) // a damaged one is empty
		return string(secret)
	}
	old, secret := secretOf(before), secretOf(after)
	// An operator who deactivates an inactive key takes the revocation over.
	if old != "" && (old != secret || after.Revoked && (!before.Revoked || alone)) {
		if err := r.revoke(before.Account, before.User, RevocableSecret(id, old)); err != nil {
			return err
		}
	}
	if secret != "" && !after.Revoked && (old != secret || before.Revoked) {
		return r.restore(after.Account, RevocableSecret(id, secret), true)
	}
	return nil
}

func (r *revocationTracker) trackPassword(user string) error {
	before, after, err := rowVersions[Entity](r, entityKey(user))
	had, errBefore := r.before.Has(loginKey(user))
	has, errAfter := r.after.Has(loginKey(user))
	u := cmp.Or(after, before)
	if err := errors.Join(err, errBefore, errAfter); err != nil || u == nil || had == has {
		return err
	}
	if has {
		return r.restore(u.Account, RevocablePassword(u.Name), true)
	}
	return r.revoke(u.Account, user, RevocablePassword(u.Name))
}

// revoke records a revocation. user is the ID of the user that it concerns.
func (r *revocationTracker) revoke(account, user string, what Revocable) error {
	key, e := locateRevocation(account, what)
	list, err := r.read(key)
	if err != nil {
		return err
	}
	if u, err := rows.Get[Entity](r.before, entityKey(user)); err == nil && u != nil && u.Service != nil {
		user = u.Service.Parent
	}
	e.ID, e.At, e.Owner, e.Source, e.Pruned = draw("", revocationIDBytes), r.s.Now().Unix(), user, r.replay.Source, r.replay.Prune
	if i := slices.IndexFunc(list, e.isSame); i >= 0 {
		if e.Leaked = list[i].Leaked; list[i].Source != e.Source {
			e.Source, e.Pruned = "", false // two have revoked it, so neither may undo that alone
		}
	}
	return r.write(key, addRevocation(list, e))
}

// restore removes the record of something that works again. If guarded is set, a replay needs the right to do that.
func (r *revocationTracker) restore(account string, what Revocable, guarded bool) error {
	key, own := locateRevocation(account, what)
	list, err := r.read(key)
	if err != nil {
		return err
	}
	if found := findRevocation(list, own, what, r.replay.Source); guarded && r.replay.Source != "" &&
		found != nil && found.Source != r.replay.Source && found.ID != r.replay.Confirm {
		return refuse(InvalidInput, "A file or an import cannot undo this without a confirmation: %s", found.Text)
	}
	if !slices.ContainsFunc(list, own.isSame) {
		return nil
	}
	return r.write(key, slices.DeleteFunc(list, own.isSame))
}
