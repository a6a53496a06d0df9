package site

import (
	"errors"
	"strings"
)

// otherStoreText identifies ErrOtherStore in the response of another site, which has no code of its own for it. Other
// releases send it and look for it. No message is built from it.
const otherStoreText = "leads to another store than the registered one"

// IsOtherStore reports whether an error is ErrOtherStore, of this store or in the response of the other one.
func IsOtherStore(err error) bool {
	return errors.Is(err, ErrOtherStore) || (err != nil && strings.Contains(err.Error(), otherStoreText))
}
