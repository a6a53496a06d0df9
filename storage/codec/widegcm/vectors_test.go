package widegcm

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

func needAssembly(t *testing.T) {
	t.Helper()
	if !usable() {
		t.Skip("this processor does not run the assembly")
	}
}

// Only a processor with AVX-512 runs both widths. On others, the tests of this package skip one or both.
func TestReleaseHasRunTheAssembly(t *testing.T) {
	tier.Release(t)
	if len(widths()) < 2 {
		t.Fatal("this processor does not run all of the assembly: check a release on one with AVX-512, VAES and VPCLMULQDQ")
	}
}

// The test cases are those of David A. McGrew and John Viega, "The Galois/Counter Mode of Operation (GCM)", appendix B,
// that have a nonce of 96 bits and a key of 128 or 256 bits.
func TestPublishedVectorsMatch(t *testing.T) { eachWidth(t, checkPublishedVectors) }

func checkPublishedVectors(t *testing.T, w width) {
	const (
		key        = "feffe9928665731c6d6a8f9467308308"
		nonce      = "cafebabefacedbaddecaf888"
		additional = "feedfacedeadbeeffeedfacedeadbeefabaddad2"
		plain      = "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a721c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b391aafd255"
		with128    = "42831ec2217774244b7221b784d0d49ce3aa212f2c02a4e035c17e2329aca12e21d514b25466931c7d8f6a5aac84aa051ba30b396a0aac973d58e091473f5985"
		with256    = "522dc1f099567d07f47f37a32a84427d643a8cdcbfe5c0c97598a2bd2555d1aa8cb08e48590dbb3da7b08b1056828838c5f61e6393ba7a0abcc9f662898015ad"
	)
	zeros := func(n int) string { return strings.Repeat("00", n) }
	decode := func(text string) []byte {
		b, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for number, c := range map[int]struct{ key, nonce, plain, additional, encrypted, tag string }{
		1:  {zeros(16), zeros(12), "", "", "", "58e2fccefa7e3061367f1d57a4e7455a"},
		2:  {zeros(16), zeros(12), zeros(16), "", "0388dace60b6a392f328c2b971b2fe78", "ab6e47d42cec13bdf53a67b21257bddf"},
		3:  {key, nonce, plain, "", with128, "4d5c2af327cd64a62cf35abd2ba6fab4"},
		4:  {key, nonce, plain[:120], additional, with128[:120], "5bc94fbc3221a5db94fae95ae7121a47"},
		13: {zeros(32), zeros(12), "", "", "", "530f8afbc74536b9a963b4f1c4cb738b"},
		14: {zeros(32), zeros(12), zeros(16), "", "cea7403d4d606b6e074ec5d3baf39d18", "d0d1c8a799996bf0265b98b5d48ab919"},
		15: {key + key, nonce, plain, "", with256, "b094dac5d93471bdec1a502270e3cc6c"},
		16: {key + key, nonce, plain[:120], additional, with256[:120], "76fc6ece0f4e1768cddf8853bb2d551b"},
	} {
		a := newAEAD(nil, decode(c.key), w) // the standard library cannot step in
		nonce, plain, additional, want := decode(c.nonce), decode(c.plain), decode(c.additional), decode(c.encrypted+c.tag)
		if got := a.seal(nil, nonce, plain, additional); !bytes.Equal(got, want) {
			t.Errorf("test case %d: sealed as %x", number, got)
		}
		if got, err := a.open(nil, nonce, want, additional); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("test case %d: opened as %x, %v", number, got, err)
		}

		// The messages are too short for the loop that does both, so it gets them as parts of one group.
		var group, hashed [groupBytes]byte
		copy(group[:], plain)
		copy(hashed[(groupBytes-len(plain))/blockBytes*blockBytes:], want[:len(plain)])
		copy(hashed[(groupBytes-len(plain))/blockBytes*blockBytes-2*blockBytes:], additional)
		var tag block
		a.cryptAndHash(group[:], group[:], counter(nonce, 0), &tag, hashed[:])
		a.finish(&tag, nonce, len(plain), len(additional))
		if got := append(group[:len(plain)], tag[:]...); !bytes.Equal(got, want) {
			t.Errorf("test case %d: the combined loop gives %x", number, got)
		}
	}
}
