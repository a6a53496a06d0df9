package rangestate

import (
	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// IDOf returns the ID by which clients know a version.
func IDOf(row *metapb.ObjectRow) storage.VersionID {
	if row.NullVersion {
		return storage.VersionID{}
	}
	return storage.VersionID{Seq: storage.Seq(row.Seq), Nonce: row.Nonce, Foreign: row.GetOrigin().GetVersionId()}
}

// aliasOf returns the alias of a version ID of another store, or nil.
func aliasOf[K bytestring](r pebble.Reader, bucket uint64, key K, id string) (*metapb.AliasRow, error) {
	row := &metapb.AliasRow{}
	ok, err := getRow(r, append(appendRow(nil, kindAlias, bucket, key), id...), row)
	if err != nil || !ok {
		return nil, err
	}
	return row, nil
}

// olderVersion returns the row in 'v' with an ID other than null, or nil. The IDs of some stores look like cairn's, so
// any ID may have an alias.
func olderVersion[K bytestring](r pebble.Reader, bucket uint64, key K, id storage.VersionID) (*metapb.ObjectRow, error) {
	at := func(seq uint64) (*metapb.ObjectRow, error) {
		row := &metapb.ObjectRow{}
		ok, err := getRow(r, appendSeqRow(nil, kindVersion, bucket, key, seq), row)
		if err != nil || !ok || !isVersion(row, id) {
			return nil, err
		}
		return row, nil
	}
	if row, err := at(uint64(id.Seq)); row != nil || err != nil {
		return row, err
	}
	alias, err := aliasOf(r, bucket, key, id.String())
	if alias == nil {
		return nil, err
	}
	return at(alias.Seq)
}

// putAlias records that an ID of another store is known, and names row if that is not nil.
func (m *Machine) putAlias(bucket uint64, key []byte, id string, row *metapb.ObjectRow) error {
	b, err := m.bucketRow(bucket)
	if err != nil {
		return err
	}
	m.key = append(appendRow(m.key[:0], kindAlias, bucket, key), id...)
	return m.put(m.key, &metapb.AliasRow{Format: 1, Seq: row.GetSeq(), Nonce: row.GetNonce(), ImportId: b.GetImport().GetId()})
}

func (m *Machine) delAlias(bucket uint64, key []byte, id string) error {
	m.key = append(appendRow(m.key[:0], kindAlias, bucket, key), id...)
	return m.del(m.key)
}

// releaseAlias removes the alias of a version that is removed, unless an import would then add the version again.
func (m *Machine) releaseAlias(bucket uint64, key []byte, row *metapb.ObjectRow) error {
	id := row.GetOrigin().GetVersionId()
	if id == "" {
		return nil
	}
	if m.format >= topology.Format4 { // a version that was imported again has a second row, which keeps the alias
		alias, err := aliasOf(m.b, bucket, key, id)
		if err != nil || alias.GetSeq() != 0 && alias.Seq != row.Seq {
			return err
		}
	}
	b, err := m.bucketRow(bucket)
	if b.GetImport().GetId() != 0 { // the alias may be that of an earlier import
		return m.putAlias(bucket, key, id, row)
	}
	if err != nil || b.GetImport() != nil {
		return err
	}
	return m.delAlias(bucket, key, id)
}
