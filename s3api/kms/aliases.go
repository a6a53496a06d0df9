package kms

import (
	"context"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
)

const (
	aliasPrefix  = "alias/"
	managedAlias = "alias/aws/s3" // of the key that SSE-KMS uses if a request names none
)

// Alias is another name of a master key.
type Alias struct {
	Name             string // alias/...
	ARN              string
	Key              string // ID
	Created, Updated time.Time
}

// isAliasName reports whether s is valid after the prefix alias/.
func isAliasName(s string) bool {
	for i := range len(s) {
		c := s[i]
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("/_-", c) >= 0) {
			return false
		}
	}
	return s != "" && len(s) <= aliasMax
}

func checkAlias(name string) (string, error) {
	bare, ok := strings.CutPrefix(name, aliasPrefix)
	if !ok || !isAliasName(bare) {
		return "", refuse(Validation, "An alias is alias/ and 1 to %d letters, digits, /, _ and -", aliasMax)
	}
	if strings.HasPrefix(bare, "aws/") {
		return "", refuse(InvalidAliasName, "Names that begin with alias/aws/ are reserved")
	}
	return bare, nil
}

// ensureManaged creates the key for the alias/aws/s3 of an account if there is none.
func (s *Service) ensureManaged(ctx context.Context, account string) error {
	_, err := s.named(ctx, policy.AccountNumber(account), managedAlias)
	// A damaged alias gets a new key. The old key stays, and so does the data that it encrypts.
	if !Is(err, NotFound) && !errs.Is(err, errs.Corrupt) {
		return err
	}
	_, err = s.create(ctx, Spec{Account: account, Description: "Default key that protects my S3 objects when no other key is defined"}, managedAlias)
	return err
}

// SetAlias makes an alias of an account refer to one of its keys. If replace is set, the alias must exist; otherwise,
// it must not.
func (s *Service) SetAlias(ctx context.Context, account, name, id string, replace bool) error {
	bare, err := checkAlias(name)
	if err != nil {
		return err
	}
	return s.change(ctx, func(t *tx) error {
		key, err := get[masterRow](t, masterKey(id))
		if err != nil {
			return err
		}
		if key == nil || key.Account != account {
			return noKey(id)
		}
		if err := s.whole(id, key); err != nil {
			return err
		}
		at := aliasKey(policy.AccountNumber(account), bare)
		row, err := get[aliasRow](t, at)
		if errs.Is(err, errs.Corrupt) && replace {
			row, err = &aliasRow{Created: s.now()}, nil
		}
		switch {
		case err != nil:
			return err
		case row != nil && !replace:
			return refuse(AlreadyExists, "An alias with the name %s already exists", s.arn(account, name))
		case row == nil && replace:
			return refuse(NotFound, "Alias %s is not found.", s.arn(account, name))
		case row == nil:
			row = &aliasRow{Created: s.now()}
		}
		row.Key, row.Updated = id, s.now()
		return t.put(at, row)
	})
}

// RemoveAlias deletes an alias but not its key.
func (s *Service) RemoveAlias(ctx context.Context, account, name string) error {
	bare, err := checkAlias(name)
	if err != nil {
		return err
	}
	return s.change(ctx, func(t *tx) error {
		at := aliasKey(policy.AccountNumber(account), bare)
		there, err := t.Has(at)
		if err == nil && !there {
			err = refuse(NotFound, "Alias %s is not found.", s.arn(account, name))
		}
		if err != nil {
			return err
		}
		return t.remove(at)
	})
}

// Aliases returns up to max aliases of an account, sorted by name, starting after the name after. If key is not empty,
// it returns only the aliases of the key with this ID.
func (s *Service) Aliases(ctx context.Context, account, key, after string, max int) (list []Alias, more bool, err error) {
	number := policy.AccountNumber(account)
	start := ""
	if after != "" {
		start = aliasKey(number, strings.TrimPrefix(after, aliasPrefix))
	}
	err = s.each(ctx, aliasesPrefix(number), start, func(at string, value []byte) (bool, error) {
		row := &aliasRow{}
		if err := decode(at, value, row); err != nil {
			s.report(at, err)
			return true, nil
		}
		if key != "" && row.Key != key {
			return true, nil
		}
		if more = len(list) == max; more {
			return false, nil
		}
		name := aliasPrefix + strings.TrimPrefix(at, aliasesPrefix(number))
		list = append(list, Alias{name, s.arn(account, name), row.Key, row.Created, row.Updated})
		return true, nil
	})
	return list, more, err
}
