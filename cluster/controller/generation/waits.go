package generation

import "slices"

// Waits is what a recovery holds back until an operator confirms it. Each value includes the lower ones. The drives store it
// before any group continues, so it applies from the first request, whichever groups were recovered.
type Waits uint8

// Values of Waits. Drives store them.
const (
	Nothing   Waits = iota // only after the recoveries of releases before 0.7.0, which leave a mark in the system group instead
	Deletions              // whatever deletes or moves data automatically
	Access                 // that, and all permissions except those of the keys in the server's configuration
)

// Unconfirmed returns what the recoveries since the generation confirmed hold back.
func (g Generation) Unconfirmed(confirmed ID) (waits Waits) {
	if g.ID == confirmed {
		return Nothing
	}
	for _, a := range slices.Backward(g.Ancestors) {
		waits = max(waits, a.Waits)
		if a.ID == confirmed {
			break
		}
	}
	return waits
}
