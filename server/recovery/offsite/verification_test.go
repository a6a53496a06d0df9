package offsite

import (
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/server/recovery/offsite/repository"
)

func TestVerificationFindsFaultsOnlyInPacksThatRowsNamedBeforeTheListing(t *testing.T) {
	pack := repository.NewWriter().NewFileID()
	data := func(id uint64, extents ...*metapb.PackExtent) *metapb.Data {
		return &metapb.Data{Offsite: []*metapb.ChunkRef{{Repository: id, Length: 50, Extents: extents}}}
	}
	extent, whole := &metapb.PackExtent{Pack: pack[:], Offset: 50, Length: 50}, repository.FileBytes(100)
	for name, c := range map[string]struct {
		data                    *metapb.Data
		bytes                   int64
		damaged, late, unlisted bool
		want                    string
	}{
		"intact":            {data: data(1, extent), bytes: whole},
		"missing":           {data: data(1, extent), want: "is missing"},
		"short":             {data: data(1, extent), bytes: whole - 1, want: "is too short"},
		"damaged":           {data: data(1, extent), bytes: whole, damaged: true, want: "is damaged"},
		"absent":            {data: data(1), want: "delete the object"},
		"forgotten":         {data: data(2, extent), want: forgottenBucket},
		"after the listing": {data: data(1, extent), late: true},
		"provider down":     {data: data(1, extent), unlisted: true},
		"on drives":         {data: &metapb.Data{Chunks: []*metapb.ChunkRef{{Length: 50}}}},
	} {
		l := &listing{repo: &repository.Repository{Bucket: &repository.Bucket{}}, damaged: map[repository.FileID]bool{pack: c.damaged}}
		if !c.unlisted {
			l.files.Packs = repository.FileTable{}
		}
		if c.bytes > 0 {
			l.files.Packs.Set(pack, repository.File{Bytes: c.bytes})
		}
		v := &Verification{listed: map[repository.ID]*listing{1: l}}
		if !c.late {
			v.Add(c.data)
		}
		got, faulty := v.Fault(c.data), c.want != ""
		if !strings.Contains(got, c.want) || (got != "") != faulty || v.HasFaults() != faulty {
			t.Errorf("%s: got %q and HasFaults %v, want %q", name, got, v.HasFaults(), c.want)
		}
	}
}
