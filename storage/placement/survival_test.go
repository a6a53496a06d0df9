package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

// TestPromisesHold checks the texts that status and the documentation print. A storage class once claimed to survive
// the same as its large objects, although the copies of its small ones did not. For every store with 1 to 12 drives in
// 1 to 4 zones and every class, the test creates real placement groups. It removes everything that may be
// lost according to the text, in every possible way. Then everything must still be readable.
func TestPromisesHold(t *testing.T) {
	checked := 0
	for zones := 1; zones <= 4; zones++ {
		for n := zones; n <= 12; n++ {
			for _, counts := range layoutsOf(n, zones) {
				drives := drivesIn(counts...)
				checked += holds(t, fmt.Sprint(counts), drives)
			}
		}
	}
	t.Logf("%d losses survived", checked)
	if checked < 100_000 {
		t.Error("too few to prove anything")
	}
}

// layoutsOf returns an even and an uneven distribution of n drives over the given number of zones.
func layoutsOf(n, zones int) [][]int {
	all := [][]int{over(n, zones)}
	if n > zones+1 && zones > 1 {
		lopsided := make([]int, zones)
		for i := range lopsided {
			lopsided[i] = 1
		}
		lopsided[0] = n - zones + 1
		all = append(all, lopsided)
	}
	return all
}

// holds checks the promises of all classes on these drives.
func holds(t *testing.T, name string, drives []topology.Drive) (checked int) {
	t.Helper()
	byID := topologyOf(drives).Drives
	// Each form of data, with its drives and the number of drives that it needs.
	type form struct {
		name  string
		on    []topology.Drive
		needs int
	}
	for _, class := range allClasses {
		p, err := PromiseOf(topology.Protection{}, class, drives)
		if err != nil {
			t.Fatal(err)
		}
		var shards []form
		for _, small := range []bool{false, true} {
			plan := mustPlan(t, class, drives, small)
			for _, pg := range BuildPGs(plan, drives, 16) {
				f := form{name: plan.String(), needs: int(pg.Scheme.K)}
				for _, id := range pg.Drives {
					f.on = append(f.on, byID[id])
				}
				shards = append(shards, f)
			}
		}
		for _, lost := range promised(t, p.Shards.String(), drives) {
			for _, f := range shards {
				left := 0
				for _, d := range f.on {
					if !lost[d.ID] {
						left++
					}
				}
				if checked++; left < f.needs {
					t.Fatalf("%s %s promises to survive %s; with %d drives lost %d shards of %s are left, and %d are needed",
						name, class, p.Shards.String(), len(lost), left, f.name, f.needs)
				}
			}
		}
	}
	return checked
}

// promised returns all losses that are survived according to the text. It interprets the text like a reader, not like
// the planner.
func promised(t *testing.T, words string, drives []topology.Drive) (losses []map[storage.DriveID]bool) {
	t.Helper()
	numbers := map[string]int{"one": 1, "two": 2, "three": 3, "four": 4, "five": 5, "six": 6, "seven": 7, "eight": 8}
	var add func(lost []topology.Drive, from, n int)
	add = func(lost []topology.Drive, from, n int) {
		if n == 0 || from == len(drives) {
			set := map[storage.DriveID]bool{}
			for _, d := range lost {
				set[d.ID] = true
			}
			losses = append(losses, set)
			return
		}
		for i := from; i <= len(drives)-n; i++ {
			add(append(lost[:len(lost):len(lost)], drives[i]), i+1, n-1)
		}
	}
	for part := range strings.SplitSeq(words, ", or ") {
		f := strings.Fields(part)
		switch {
		case f[0] == "nothing:":
		case strings.HasPrefix(part, "any zone"):
			more := 0
			if len(f) > 2 {
				more = numbers[f[3]]
			}
			for _, z := range topologyOf(drives).Zones() {
				var zone []topology.Drive
				for _, d := range drives {
					if d.Zone == z {
						zone = append(zone, d)
					}
				}
				add(zone, 0, more)
			}
		case part == "any node":
			for _, first := range drives {
				add(slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return d.Node != first.Node }), 0, 0)
			}
		case f[0] == "any" && numbers[f[1]] > 0:
			add(nil, 0, numbers[f[1]])
		default:
			t.Fatalf("what does %q promise?", words)
		}
	}
	return losses
}

// TestPromises checks the texts for common sets of drives.
func TestPromises(t *testing.T) {
	for _, c := range []struct {
		class   storage.StorageClass
		counts  []int
		shards  string
		reached bool
	}{
		{storage.Standard, []int{2, 2, 2}, "any zone and one more drive", true},
		{storage.StandardIA, []int{2, 2, 2}, "any zone", true},
		{storage.Glacier, []int{4, 4, 4}, "any zone", true},
		{storage.OnezoneIA, []int{2, 2, 2}, "any one drive", true},
		{storage.Standard, []int{2}, "any one drive", false},
		{storage.Standard, []int{6}, "any two drives", false},
	} {
		drives := drivesIn(c.counts...)
		p, err := PromiseOf(topology.Protection{}, c.class, drives)
		if err != nil || p.Shards.String() != c.shards || p.Reached != c.reached || p.Reached == (p.Why != "") {
			t.Errorf("%s on %v: %+v (%s), %v", c.class, c.counts, p, p.Shards, err)
		}
	}
}
