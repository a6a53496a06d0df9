package loss

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/seed"
)

func TestOutcomeIsTheWorstOfDataMetadataAndKeys(t *testing.T) {
	dataDir := &Place{Disks: []string{"sda"}}
	a, b := Copy{{Disks: []string{"sda"}}}, Copy{{Disks: []string{"sdb"}}}
	both := []Copy{a, b}
	mirror, sources := Data(Quorum{both, 1}), []Quorum{{[]Copy{{dataDir}}, 1}, {both, 2}}
	for name, c := range map[string]struct {
		more Store
		want Outcome
	}{
		"a pair of voters":                 {Metadata(Quorum{both, 1}, both), Serves},
		"one voter and a follower":         {Metadata(Quorum{both[:1], 1}, both), NeedsRecover},
		"one replica":                      {Metadata(Quorum{both[:1], 1}, both[:1]), LosesData},
		"exported keys":                    {Secret(true, sources...), NeedsSavedKeys},
		"keys without an export":           {Secret(false, sources...), LosesData},
		"a shard that is being moved":      {Data(Quorum{[]Copy{{a[0], b[0]}}, 1}), LosesData},
		"a shard on a node that must stop": {Data(Quorum{[]Copy{{{Disks: []string{"sdb"}, DataDir: dataDir}}}, 1}), NeedsSavedKeys},
	} {
		s := slices.Concat(mirror, c.more)
		if before, after := s.After(Loss{}), s.After(Loss{Disks: []string{"sda"}}); before != Serves || after != c.want {
			t.Errorf("%s: got the outcomes %d and %d, want %d before the loss and %d after it", name, before, after, Serves, c.want)
		}
	}
}

func TestToleranceIsExactlyWhatEveryLossGives(t *testing.T) {
	const disks, machines, zones = 7, 5, 4
	random := rand.New(rand.NewPCG(seed.Of(t), 0))
	place := func() *Place {
		n := random.IntN(disks)
		p := &Place{Disks: []string{fmt.Sprint(n)}, Machine: fmt.Sprint(n % machines), Zone: topology.Zone(fmt.Sprint(n % machines % zones))}
		if random.IntN(5) == 0 {
			p.Disks = append(p.Disks, fmt.Sprint(random.IntN(disks)))
		}
		return p
	}
	quorum := func() Quorum {
		q := Quorum{Need: 1 + random.IntN(3)}
		for range 2 + random.IntN(8) {
			c := Copy{place()}
			switch random.IntN(8) {
			case 0:
				c = append(c, place())
			case 1:
				c[0].DataDir = place()
			}
			q.Copies = append(q.Copies, c)
		}
		return q
	}
	for round := range 200 {
		s := slices.Concat(Data(quorum()), Secret(false, quorum(), quorum()))
		want := placement.Survival{Drives: disks, Zone: disks, Node: true}
		for set := range uint(1 << disks) {
			var l Loss
			for n := range disks {
				if set>>n&1 == 1 {
					l.Disks = append(l.Disks, fmt.Sprint(n))
				}
			}
			if s.After(l) != Serves {
				want.Drives = min(want.Drives, bits.OnesCount(set)-1)
			}
			for zone := range zones {
				if l.Zone = topology.Zone(fmt.Sprint(zone)); s.After(l) != Serves {
					want.Zone = min(want.Zone, bits.OnesCount(set)-1)
				}
			}
		}
		for machine := range machines {
			want.Node = want.Node && s.After(Loss{Machine: fmt.Sprint(machine)}) == Serves
		}
		if want.Drives <= 0 {
			want = placement.NoTolerance()
		}
		if got := s.Tolerance(); got != want {
			t.Fatalf("round %d: got %#v, want %#v", round, got, want)
		}
	}
}
