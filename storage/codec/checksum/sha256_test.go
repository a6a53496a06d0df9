package checksum

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"cairn/test/testkit"
)

// TestSHA256Each checks that every hash matches crypto/sha256, for any number and length of messages.
func TestSHA256Each(t *testing.T) {
	for _, n := range []int{0, 1, 2, 3, 7, 8, 9, 15, 16, 17, 40} {
		for _, size := range []int{0, 1, 55, 56, 63, 64, 65, 119, 120, 1000, 65536, 65537, 200_000} {
			messages, sums := make([][]byte, n), make([][sha256.Size]byte, n)
			for i := range messages {
				messages[i] = testkit.Content(uint64(i), size)
			}
			SHA256Each(sums, messages)
			for i, m := range messages {
				if want := sha256.Sum256(m); sums[i] != want {
					t.Fatalf("message %d of %d, %d bytes: %x, want %x", i, n, size, sums[i], want)
				}
			}
		}
	}
}

// BenchmarkSHA256Each hashes chunks of 64 KiB, the size in which clients sign them.
func BenchmarkSHA256Each(b *testing.B) {
	for _, n := range []int{1, 2, 8, 9, 16} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			messages, sums := make([][]byte, n), make([][sha256.Size]byte, n)
			for i := range messages {
				messages[i] = testkit.Content(uint64(i), 64<<10)
			}
			b.SetBytes(int64(n * 64 << 10))
			for b.Loop() {
				SHA256Each(sums, messages)
			}
		})
	}
}
