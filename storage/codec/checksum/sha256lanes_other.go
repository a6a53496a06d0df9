//go:build !amd64

package checksum

func sha256LanesFrom() int { return lanesMax + 1 }

func sha256Lanes(*[8][lanesMax]uint32, *[lanesMax]*byte, int) {}
