package rangestate

import "cairn/proto/metapb"

// A hidden version cannot return under its ID if another site may have its tombstone, or if it is a null version and
// another one stays. A restore then reissues it: its row moves to the next free number, and becomes a new version for
// clients and other sites. The row keeps its data and write ID, so this needs no encryption key. It also keeps its
// place among the versions of its key, so the bucket's past does not change.

// reserveNumber chooses the new number of a hidden version, and returns a rejection if there is none.
func (k *keyRestore) reserveNumber(row *metapb.ObjectRow) (*metapb.RangeResult, error) {
	if !k.versioned() || k.b.Import != nil {
		return needsCopy(), nil
	}
	for seq := row.Seq + 1; ; seq++ {
		other, _, err := k.m.versionOrTombstone(k.b.Id, k.key, seq)
		if err != nil {
			return nil, err
		}
		hidden, err := k.m.hiddenVersion(k.b.Id, k.key, seq)
		switch {
		case err != nil:
			return nil, err
		case !mayPass(row, other) || !mayPass(row, hidden):
			return needsCopy(), nil
		case other != nil || hidden != nil || k.reserved[seq]:
			continue
		}
		if k.reserved == nil {
			k.reserved, k.newNumbers = map[uint64]bool{}, map[*metapb.ObjectRow]uint64{}
		}
		k.reserved[seq], k.newNumbers[row] = true, seq
		return nil, nil
	}
}

// mayPass reports whether a hidden version may get a number above other, which may be nil. The sender of a replica
// chooses its number, and must not be able to keep a version hidden that way. Two replicas that were visible together
// keep their order.
func mayPass(row, other *metapb.ObjectRow) bool {
	if other == nil || other.RemovedMs != 0 || sameOriginal(row, other) {
		return true
	}
	arrived := other.GetHistory().GetArrivedMs()
	return arrived != 0 && (row.History.ArrivedMs == 0 || arrived >= row.History.HiddenMs)
}

// sameOriginal reports whether two rows are reissues of one version, so that their order does not matter. They get
// adjacent numbers if two sites restore it. Nonces are random, and each reissue adds one.
func sameOriginal(a, b *metapb.ObjectRow) bool {
	return min(a.Nonce-b.Nonce, b.Nonce-a.Nonce) <= gapsMax &&
		a.ModifiedMs == b.ModifiedMs && a.Etag == b.Etag && a.DeleteMarker == b.DeleteMarker
}

// reissue makes a row that has left the history a new version. The caller must store it.
func (k *keyRestore) reissue(row *metapb.ObjectRow, seq uint64) error {
	m := k.m
	row.Seq, row.NullVersion = seq, false
	row.Nonce++ // a tombstone aborts the transfers that have its nonce
	row.Sync, row.Origin, row.History.CopyOnly = nil, nil, false
	m.clock.Version, m.clockDirty = max(m.clock.Version, seq), true
	if err := m.replicateChange(k.b, k.key, row, false); err != nil {
		return err
	}
	return m.repair(k.b.Id, k.key, &metapb.RepairRow{VersionSeq: seq, WriteId: row.WriteId}, row.GetData().GetChunks())
}
