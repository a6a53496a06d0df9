package storage

import (
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
)

func TestWriteIDKeepsItsDescription(t *testing.T) {
	const now = 1_800_000_000_000
	for _, size := range []int64{0, 1, InlineBytesMax, PutBytesMax} {
		for _, want := range []WriteInfo{
			{Kind: WriteObject, Size: size, TimeMS: now},
			{Kind: WriteForm, Size: size, TimeMS: now},
			{Kind: WritePart, Size: size, Upload: WriteID{0xff, 0xff, 0xff, 0xff}.UploadTag(), Part: PartNumberMax},
			{Kind: WritePartList, Size: size, TimeMS: now},
		} {
			if a, b := want.ID(0), want.ID(math.MaxUint64); a.Info() != want || b.Info() != want || a == b {
				t.Errorf("%+v has the IDs %v and %v, which say %+v and %+v", want, a, b, a.Info(), b.Info())
			}
		}
	}
}

func TestRandomWriteIDsRarelyLookDescribed(t *testing.T) {
	rnd, described := rand.NewChaCha8([32]byte{}), 0
	for range 1_000_000 {
		var id WriteID
		_, _ = rnd.Read(id[:])
		if kind := id.Info().Kind; kind == WritePartList {
			t.Errorf("%v passes for a part list", id)
		} else if kind != WriteUnknown {
			described++
		}
	}
	if described > 30 {
		t.Errorf("%d of a million random IDs look described, want at most 30", described)
	}
}

func TestFirstChunkNeverPassesForALaterOne(t *testing.T) {
	if hint := NewChunkID(1, 5).At(0).Hint(); hint <= PutBytesMax {
		t.Errorf("a first chunk has the hint %d, want one beyond every write", hint)
	}
}

func TestPartListIsParsedOnlyAsEncoded(t *testing.T) {
	want := PartList{Upload: 7, Parts: []ListedPart{{WriteID{1}, PutBytesMax}, {WriteID{2}, 0}}}
	b := want.Encode()
	if got, ok := ParsePartList(b); !ok || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for _, bad := range [][]byte{nil, b[:partListHeadBytes], b[:len(b)-1], append([]byte{2}, b[1:]...)} {
		if _, ok := ParsePartList(bad); ok {
			t.Errorf("%x is accepted", bad)
		}
	}
}
