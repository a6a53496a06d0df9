//go:build e2e

package e2e

import (
	"testing"

	"cairn/test/testkit/tier"
)

func TestNodeThatCompletesThreeZonesLogsWhatTheyCost(t *testing.T) {
	tier.Release(t)
	f := newFleet(t)
	f.init(f.add("a", 1))
	second := f.add("b", 1)
	f.join(second)
	second.waitLogged("recorded the drive")
	third := f.add("c", 1)
	f.join(third)
	third.waitLogged("cairn protect zone --plan")
}
