//go:build !amd64 || purego

package checksum

// Without lanes, these return a number that is never reached, and every hash is computed individually.
func md5LanesFrom() int    { return lanesMax + 1 }
func sha256LanesFrom() int { return lanesMax + 1 }

func md5Lanes(*laneStates, *[lanesMax]*byte, int, int)    {}
func sha256Lanes(*laneStates, *[lanesMax]*byte, int, int) {}
