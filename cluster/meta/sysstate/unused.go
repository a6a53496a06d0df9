package sysstate

import (
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
)

// Use returns evidence that a store has been used or configured, or "" if there is none: then the system group has only
// rows that a start writes, and what deleted buckets leave behind. Any other row is evidence, even of a kind that this
// release does not know. own reports whether the store writes the row of an identity on its own.
func Use(r pebble.Reader, own func(key string) bool) (proof string, err error) {
	all := span()
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: all.Start, UpperBound: all.End})
	if err != nil {
		return "", errs.Wrap(errs.DriveFailed, "sysstate.use", "", err)
	}
	defer it.Close()
	if !it.First() {
		return "no rows", errs.Wrap(errs.DriveFailed, "sysstate.use", "", it.Error())
	}
	for ; it.Valid(); it.Next() {
		key := it.Key()
		identity, ok := strings.CutPrefix(string(key), string(identityKey("")))
		if ok && own(identity) || !ok && len(key) > 1 && slices.Contains([]byte{kindStore, kindClock, kindDrive, kindPG, kindGroup, kindOutcome, kindAge, kindGone, kindChange}, key[1]) {
			continue
		}
		return rowName(key), nil
	}
	return "", errs.Wrap(errs.DriveFailed, "sysstate.use", "", it.Error())
}
