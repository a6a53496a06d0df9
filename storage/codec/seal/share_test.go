package seal

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"testing"

	"cairn/test/testkit/tier"
)

// TestField checks the arithmetic: each number except 0 has an inverse, and the product of two such numbers is never 0.
func TestField(t *testing.T) {
	for a := 1; a < 1<<16; a++ {
		if got := mul(uint16(a), inverse(uint16(a))); got != 1 {
			t.Fatalf("%d times its inverse is %d", a, got)
		}
	}
	rnd := rand.New(rand.NewPCG(1, 1))
	for range 10_000 {
		a, b, c := uint16(rnd.Uint32()), uint16(rnd.Uint32()), uint16(rnd.Uint32())
		if mul(a, b^c) != mul(a, b)^mul(a, c) || mul(a, mul(b, c)) != mul(mul(a, b), c) || mul(a, b) != mul(b, a) {
			t.Fatal(a, b, c)
		}
	}
}

func TestShares(t *testing.T) {
	tier.CI(t)
	rnd := rand.New(rand.NewPCG(2, 2))
	for _, c := range []struct{ n, need int }{{1, 1}, {2, 2}, {3, 2}, {5, 3}, {12, 7}, {300, 151}} {
		key, seed := NewKey(), NewKey()
		var all []Share
		for i := range c.n {
			all = append(all, key.Share(seed, c.need, uint16(i+1)))
		}
		for range 10 {
			rnd.Shuffle(c.n, func(i, j int) { all[i], all[j] = all[j], all[i] })
			for _, n := range []int{c.need, c.n} {
				if got, err := Join(all[:n]); err != nil || got != key {
					t.Fatalf("%d of %d shares: %v", n, c.n, err)
				}
			}
			if got, err := Join(all[:c.need-1]); err != nil || got == key {
				t.Fatalf("%d of %d shares give the key: %v", c.need-1, c.n, err)
			}
		}
		for _, s := range all {
			if (c.need == 1) != bytes.Equal(s.Y, key[:]) {
				t.Fatalf("%d of %d: is one share the key? %t", c.need, c.n, bytes.Equal(s.Y, key[:]))
			}
		}
	}
}

// TestSharesTellNothing checks that an incomplete set of shares gives no information: if one share is missing, there is
// a value of it for every possible key.
func TestSharesTellNothing(t *testing.T) {
	key, other, seed := NewKey(), NewKey(), NewKey()
	a, b := key.Share(seed, 3, 1), key.Share(seed, 3, 2)
	// On the lines through a, b and a third point, the key is a linear function of that point: solve for other.
	at := func(y Key) Key {
		k, err := Join([]Share{a, b, {3, y[:]}})
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	zero, one := at(Key{}), Key{}
	for i := range elements {
		one[2*i+1] = 1
	}
	slope := at(one)
	var third Key
	for i := range elements {
		at := func(k Key) uint16 { return uint16(k[2*i])<<8 | uint16(k[2*i+1]) }
		y := mul(at(other)^at(zero), inverse(at(slope)^at(zero)))
		third[2*i], third[2*i+1] = byte(y>>8), byte(y)
	}
	if at(third) != other {
		t.Error("two of three shares rule out a key")
	}
}

func TestJoinRefuses(t *testing.T) {
	a := NewKey().Share(NewKey(), 2, 1)
	for _, shares := range [][]Share{{a, a}, {{0, a.Y}}, {{1, a.Y[1:]}}} {
		if _, err := Join(shares); err == nil {
			t.Errorf("%v", shares)
		}
	}
}

// TestSharesStay compares with shares written by this release, which later releases must be able to combine.
func TestSharesStay(t *testing.T) {
	s := Key{1, 2, 3}.Share(Key{4, 5, 6}, 3, 258)
	if got := hex.EncodeToString(s.Y); got != "a9efbe21ab973176283d92c6badf5f0da9497c2ef452707306204c77c9ba7bad" {
		t.Error(got)
	}
}
