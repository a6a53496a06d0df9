package rangestate

import (
	"cmp"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A key has only one null version, but two sites may each have written their own. From format 7 on, the earlier one then
// becomes an ordinary version. Its ID follows from its number and nonce, so it is the same at all sites. A version that
// has an ID at one site gets it at all sites that this one sends to, and never becomes the null version again.

// isLaterNull reports whether x stays the null version if it meets y.
func isLaterNull(x, y *metapb.ObjectRow) bool {
	return cmp.Or(cmp.Compare(x.ModifiedMs, y.ModifiedMs), cmp.Compare(x.Seq, y.Seq)) > 0
}

// keepsBothNulls reports whether the earlier of two null versions gets an ID. Earlier formats remove it.
func (m *Machine) keepsBothNulls() bool { return m.format >= topology.Format7 }

// mustStayNull returns a rejection if a null version cannot give way to another one at present.
func (m *Machine) mustStayNull(b *metapb.BucketRow, null *metapb.ObjectRow) *metapb.RangeResult {
	switch {
	case m.locked(null, false) || (m.format >= topology.Format4 && mayBeLocked(b, null)):
		return refuse(errs.ObjectLocked, "a lock protects the null version that this one would replace at the destination")
	case m.keepsBothNulls() && b.Import != nil && null.Origin != nil: // the import finds it by that ID
		return refuse(errs.InvalidState, "the destination has another null version of the key, whose import has not finished")
	}
	return nil
}

// assignID makes a null version an ordinary one. The caller must store the row afterwards.
func assignID(row *metapb.ObjectRow) {
	row.NullVersion = false
	if counter := row.GetSync().GetCounter(); counter != 0 { // other sites may still know it by that number
		row.Origin = counterOrigin(counter, row.Nonce)
	}
}

// assignIDToStored is assignID for a version of the key.
func (m *Machine) assignIDToStored(b *metapb.BucketRow, key []byte, null *metapb.ObjectRow, isCurrent bool) error {
	if isCurrent {
		if err := m.releaseOutcome(b.Id, key, null); err != nil {
			return err
		}
	} else if err := m.delNull(b.Id, key); err != nil {
		return err
	}
	assignID(null)
	if id := null.GetOrigin().GetVersionId(); id != "" {
		return m.putAlias(b.Id, key, id, null)
	}
	return nil
}

// displaceNull makes room for a later null version from another site.
func (m *Machine) displaceNull(b *metapb.BucketRow, key []byte, null *metapb.ObjectRow, isCurrent bool) error {
	if !m.keepsBothNulls() {
		return m.erase(b, key, null, isCurrent)
	}
	if err := m.assignIDToStored(b, key, null, isCurrent); err != nil {
		return err
	}
	if err := m.queueDecision(b, key, null); err != nil {
		return err
	}
	return m.store(b.Id, key, null, isCurrent)
}
