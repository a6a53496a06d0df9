package rpc

import (
	"slices"
	"time"
)

const (
	addressesMax     = 8 // that one attempt tries
	addressesPerTurn = 4 // that start early enough in an attempt for a handshake over a slow link
	addressStagger   = 250 * time.Millisecond
)

// addressesToTry returns the addresses for an attempt after consecutive failures. The best one stays first, and the
// others take turns, so that outdated addresses cannot hide the one that works.
func addressesToTry(all []string, failures int) []string {
	if rest := all[1:]; len(rest) > addressesPerTurn {
		next := failures * addressesPerTurn % len(rest)
		all = slices.Concat(all[:1], rest[next:], rest[:next])
	}
	return all[:min(len(all), addressesMax)]
}
