package objects

import (
	"strings"
	"testing"

	"cairn/proto/metapb"
)

func TestCopiesTrustOnlyTheETagsThatAnImportHasProven(t *testing.T) {
	imported := Bucket{ForeignIDs: true}
	for _, origin := range []*metapb.Origin{
		nil, // as after a restore
		{Proof: metapb.Origin_MD5}, {Proof: metapb.Origin_CHECKSUM}, {Proof: metapb.Origin_LENGTH}, {Proof: metapb.Origin_WRONG_ETAG},
	} {
		row := &metapb.ObjectRow{Size: 3, Etag: strings.Repeat("AB", 16), Origin: origin}
		known, err := digestsOfSource(nil, imported, row, &Object{Size: 3, Length: 3}, nil)
		if want := origin.GetProof() == metapb.Origin_MD5; err != nil || (known.md5 != nil) != want {
			t.Errorf("origin %v: got the MD5 %x and %v, want one: %t", origin, known.md5, err, want)
		}
	}
}
