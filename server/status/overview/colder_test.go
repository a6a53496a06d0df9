package overview

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"cairn/storage/topology"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

func TestNoColderClassLowersTheSentenceOnGeneratedHardware(t *testing.T) {
	tier.Integration(t)
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	for range 60 {
		machines, zones, labels := make([]Machine, 1+rnd.IntN(6)), 1+rnd.IntN(2)*rnd.IntN(4), []string{"hdd", "cold", "ssd"}[:1+rnd.IntN(3)]
		for i := range machines {
			m := &machines[i]
			m.Name, m.Zone = fmt.Sprint("m", i), topology.Zone(fmt.Sprint("z", i%zones))
			for range 1 + rnd.IntN(14/len(machines)) {
				m.Sizes, m.Labels = append(m.Sizes, 4<<(40+rnd.IntN(2))), append(m.Labels, labels[rnd.IntN(len(labels))])
			}
		}
		p, err := Predict(machines, topology.Level{Mode: topology.LevelAuto}, nil)
		if err != nil || strings.Contains(p.Protection.Text, "GLACIER") {
			t.Errorf("%v: got %q and %v, want no exception but ONEZONE_IA", machines, p.Protection.Text, err)
		}
	}
}
