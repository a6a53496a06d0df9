package sysstate

import (
	"bytes"
	"unicode/utf8"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Limits of identities.
const (
	IdentityKeysMax    = 256       // of one query or command
	IdentityKeyBytes   = 1024      // of a key
	IdentityValueBytes = 256 << 10 // of a value
	identityPageBytes  = 1 << 20   // of the values of a page, unless it has only one row
)

// Identity is a row of users and permissions, with its key.
type Identity struct {
	Key string
	Row *metapb.SysIdentity
}

// changeIdentities changes several rows, or none if one of the changes is rejected. The proposer must know what they
// mean and check that they are consistent. For that, the command names every row on which the decision was based, with
// the generation that it had.
func (t *tx) changeIdentities(op *metapb.ChangeIdentitiesOp) error {
	if t.store.StoreFormat < uint32(topology.Format2) {
		return refuse(errs.Unavailable,
			"users, groups and roles need format %d, and the store has %d still: finish the upgrade with 'cairn cluster finalize'",
			topology.Format2, max(t.store.StoreFormat, 1))
	}
	changes := op.GetChanges()
	if len(changes) > IdentityKeysMax {
		return refuse(errs.EntityTooLarge, "a command changes at most %d identities", IdentityKeysMax)
	}
	rows := make([]*metapb.SysIdentity, len(changes))
	seen := make(map[string]bool, len(changes))
	for i, c := range changes {
		switch {
		case c.Key == "" || len(c.Key) > IdentityKeyBytes || !utf8.ValidString(c.Key):
			return refuse(errs.InvalidArgument, "an identity's key has 1 to %d bytes of UTF-8", IdentityKeyBytes)
		case len(c.Value) > IdentityValueBytes:
			return refuse(errs.EntityTooLarge, "an identity has at most %d bytes", IdentityValueBytes)
		case seen[c.Key]:
			return refuse(errs.InvalidArgument, "%s stands twice", c.Key)
		}
		seen[c.Key] = true
		row := &metapb.SysIdentity{}
		if _, err := get(t.b, identityKey(c.Key), row); err != nil {
			return err
		}
		if !c.Whatever && row.Generation != c.IfGeneration {
			return refuse(errs.Conflict, "%s", c.Key)
		}
		rows[i] = row
	}
	for i, c := range changes {
		k := identityKey(c.Key)
		var err error
		switch c.Change {
		case metapb.IdentityChange_PUT:
			// The generation follows the count of all changes, so a row that is created again never has the generation of its
			// predecessor.
			next := &metapb.SysIdentity{Generation: max(rows[i].Generation, t.store.Config) + 1, Value: c.Value}
			err = put(t.b, k, next)
		case metapb.IdentityChange_REMOVE:
			err = t.b.Delete(k, nil)
		}
		if err != nil {
			return err
		}
		t.conf = t.conf || c.Change != metapb.IdentityChange_KEEP && !op.Quiet
	}
	return nil
}

// Identities returns the rows with these keys, with nil for those that do not exist.
func Identities(r pebble.Reader, keys []string) ([]*metapb.SysIdentity, error) {
	if len(keys) > IdentityKeysMax {
		return nil, errs.Newf(errs.InvalidArgument, "identities", "", "at most %d at once", IdentityKeysMax)
	}
	rows := make([]*metapb.SysIdentity, len(keys))
	for i, k := range keys {
		row := &metapb.SysIdentity{}
		there, err := get(r, identityKey(k), row)
		if err != nil {
			return nil, err
		}
		if there {
			rows[i] = row
		}
	}
	return rows, nil
}

// IdentityPage is Reader.IdentityPage. The rows have at most bytesMax bytes, unless there is only one.
func IdentityPage(r pebble.Reader, prefix, after string, max, bytesMax int) (page []Identity, more bool, err error) {
	start, end := identityKey(prefix), append(identityKey(prefix), 0xff) // a byte that does not occur in UTF-8
	if after != "" {
		if next := append(identityKey(after), 0); bytes.Compare(next, start) > 0 {
			start = next
		}
	}
	size := 0
	err = scan(r, start, end, func(k, v []byte) (bool, error) {
		if more = len(page) >= max || len(page) > 0 && size+len(v) > bytesMax; more {
			return false, nil
		}
		row := &metapb.SysIdentity{}
		if err := row.UnmarshalVT(v); err != nil {
			return false, corrupt(k, err)
		}
		page, size = append(page, Identity{string(k[2:]), row}), size+len(v)
		return true, nil
	})
	if err != nil {
		return nil, false, err
	}
	return page, more, nil
}
