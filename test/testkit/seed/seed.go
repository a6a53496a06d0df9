// Package seed provides seeds for tests that use random numbers.
package seed

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Variable is the environment variable with the seed for all tests: a number from 1 to 2^32-1, or "random" for a new
// seed in each run. Without it, each test has its own constant seed.
const Variable = "CAIRN_SEED"

// Of returns the seed of the running test and logs it. The seed is never 0 and is below 2^32, so a caller may add small
// numbers in the upper half.
func Of(t testing.TB) uint64 {
	t.Helper()
	s, err := choose(os.Getenv(Variable), t.Name())
	if err != nil {
		t.Fatalf("%s: %v", Variable, err)
	}
	t.Logf("repeat with %s=%d", Variable, s)
	return s
}

func choose(value, name string) (uint64, error) {
	switch value {
	case "":
		h := fnv.New32a()
		h.Write([]byte(name))
		return uint64(h.Sum32()) | 1, nil
	case "random":
		return uint64(rand.Uint32()) | 1, nil
	}
	s, err := strconv.ParseUint(value, 10, 32)
	if err == nil && s == 0 {
		err = strconv.ErrRange
	}
	return s, err
}
