//go:build !amd64

package checksum

// md5LanesFrom returns a number that is never reached: without lanes, every hash is computed individually.
func md5LanesFrom() int { return lanesMax + 1 }

func md5Lanes(*[4][lanesMax]uint32, *[lanesMax]*byte, int, int) {}
