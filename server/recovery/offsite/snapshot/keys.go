package snapshot

import (
	"bytes"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/server/recovery/offsite/repository"
)

// keyMark precedes the ID in the ARN of a KMS key.
const keyMark = ":key/"

// KeyUses counts the Versions and Bytes that KMS keys encrypt, by the IDs of the keys.
type KeyUses map[string]repository.Totals

func (u KeyUses) add(id string, more repository.Totals) {
	sum := u[id]
	sum.Add(more)
	u[id] = sum
}

// countKey counts a version that needs one of Job.Keys. Pieces cannot have that count, because they are reused after a key's deletion.
func (a *attempt) countKey(key, value []byte) {
	if len(a.run.Keys) == 0 || !rangestate.CanHaveData(key) || !bytes.Contains(value, []byte(keyMark)) {
		return
	}
	row, err := rangestate.DecodeDataRow(key, value)
	if err != nil {
		return // planRow reports it
	}
	_, id, _ := strings.Cut(row.Version().GetAttributes().GetEncryption().GetMaster(), keyMark)
	if a.run.Keys[id] {
		a.keyUses.add(id, repository.Totals{Versions: 1, Bytes: int64(row.Version().GetSize())})
	}
}

// keyUsesOf returns the sum over the groups of a manifest, which may be nil.
func (r *run) keyUsesOf(m *repository.Manifest) KeyUses {
	sum := KeyUses{}
	for i := 0; m != nil && i < len(m.Groups); i++ {
		for id, use := range r.keyUses[m.Groups[i].Group] {
			sum.add(id, use)
		}
	}
	return sum
}
