package checksum

import (
	"crypto/md5"
	"encoding/binary"
	"testing"

	"golang.org/x/sys/cpu"

	"cairn/test/testkit"
)

// TestMD5Lanes checks that both kinds of lanes match crypto/md5, whichever of them is used on this machine.
func TestMD5Lanes(t *testing.T) {
	kinds := map[string]func(*[4][lanesMax]uint32, *[lanesMax]*byte, int){}
	if cpu.X86.HasAVX512F {
		kinds["AVX-512"] = md5Lanes16
	}
	if cpu.X86.HasAVX2 {
		kinds["AVX2"] = func(s *[4][lanesMax]uint32, from *[lanesMax]*byte, blocks int) {
			md5Lanes8(s, from, 0, blocks)
			md5Lanes8(s, from, 1, blocks)
		}
	}
	for name, lanes := range kinds {
		for _, blocks := range []int{1, 2, 17} {
			var state [4][lanesMax]uint32
			var from [lanesMax]*byte
			var want [lanesMax][md5.Size]byte
			for i := range from {
				body := testkit.Content(uint64(i), 64*blocks-9) // leaves space for the padding at the end
				want[i] = md5.Sum(body)
				body = binary.LittleEndian.AppendUint64(append(body, 0x80), uint64(8*len(body)))
				from[i] = &body[0]
				for j, v := range []uint32{0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476} {
					state[j][i] = v
				}
			}
			lanes(&state, &from, blocks)
			for i := range want {
				var got [md5.Size]byte
				for j := range state {
					binary.LittleEndian.PutUint32(got[4*j:], state[j][i])
				}
				if got != want[i] {
					t.Errorf("%s, %d blocks, lane %d: %x, want %x", name, blocks, i, got, want[i])
				}
			}
		}
	}
}
