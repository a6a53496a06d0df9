package model

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// The buckets of every store. Only the old store begins with the last one.
const (
	versionedBucket   = "docs"
	unversionedBucket = "logs"
	lockedBucket      = "vault"
	importedBucket    = "legacy"
)

// oldStore is the name of the site from which the first site imports.
const oldStore = "old"

func siteNames() []string { return []string{"west", "east", "north"} }

// Generate returns the history of a seed. Every third one consists of rounds.
func Generate(seed uint64) Script {
	if seed%3 == 0 {
		return roundsHistory(seed / 3)
	}
	return mixedHistory(seed - seed/3)
}

// mixedHistory lets faults overlap. Every fourth one has a cluster with faults of its machines and its network.
func mixedHistory(seed uint64) Script {
	var g *generator
	if seed%4 == 0 {
		g = clusterHistory(seed / 4)
	} else {
		g = featureHistory(seed - seed/4)
	}
	g.insert(exactResponses, 6, len(g.script.Steps))
	if len(g.script.Sites) == 1 {
		g.insert(concurrentClients, 1, len(g.script.Steps)/4) // before the first fault
		g.insert(concurrentClients, 2, len(g.script.Steps))
		if !slices.Contains(g.features, ranges) || seed%4 == 0 { // events keep ranges from merging
			g.insert(eventDelivery, 1, 5)
		}
	}
	g.addOptions()
	g.addLimits()
	return g.script
}

// clusterHistory is short, because each second of a cluster costs heartbeats.
func clusterHistory(seed uint64) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0x6e6f_6465)), features: []string{machineFaults}}
	g.addSites(1, []string{"two-machines", "two-machines", witnessLayout, "one-room", "three-zones", "three-zones-6", "three-zones-6"})
	g.enable([]string{ranges, objectDetails, concurrentClients, locks, lifecycle, access}, 2)
	g.addSteps(16 + g.IntN(16))
	g.insert(clusterFaults, 4, len(g.script.Steps))
	return g
}

// featureHistory uses only a few features, so that their operations meet often: a history with all of them would rarely
// do any one thing twice.
func featureHistory(seed uint64) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0x6d6f_6465_6c))}
	hardware := []string{driveFaults, driveAbsence, driveDamage, fullDrives, growth, machineImages, machineFaults, disasters, administration}
	store := []string{backups, siteImages, ranges, lifecycle, locks, access, encryption, bucketChanges, objectDetails, quotas, clocks}
	all := sortedKeys(layouts())
	cheap := append(slices.Repeat([]string{"one-drive"}, 120), all...)
	switch kind := g.IntN(20); {
	case kind < 3: // accidents that go back in time, while ranges split and merge
		g.addSites(1, slices.Concat(all, []string{"one-drive", "two-drives", "two-drives", "three-drives", "three-drives", "three-zones"}))
		g.features = append(g.features, ranges)
		g.enable([]string{backups, disasters, machineImages, siteImages}, 2+g.IntN(3))
		g.enable([]string{driveFaults, driveAbsence, machineFaults, growth}, g.IntN(2))
	case kind < 9:
		g.addSites(1, slices.Concat(all, slices.Repeat([]string{"one-drive", "two-drives", "two-drives"}, 3)))
		g.enable(hardware, 2+g.IntN(2))
		g.enable(append(store, backups, backups, backups), 1+g.IntN(2))
	case kind < 19:
		g.addSites(2+g.IntN(8)/7, cheap)
		g.enable([]string{replication, wholeStores}, 1+g.IntN(6)/5)
		g.enable([]string{linkFaults}, min(1, g.IntN(3)))
		g.enable(store, 2+g.IntN(2))
		g.enable(hardware, g.IntN(4)/3)
	default:
		g.addSites(1+g.IntN(4)/3, cheap)
		g.script.Sites = append(g.script.Sites, SiteSetup{oldStore, "one-drive", newestFormat, false})
		g.features = append(g.features, imports)
		g.enable(slices.Concat(store, hardware, []string{replication, wholeStores, linkFaults}), g.IntN(4))
	}
	if len(g.script.Sites) == 1 && seed%2 == 0 {
		g.features = append(g.features, bucketHistory)
	}
	g.addSteps(60 + g.IntN(80))
	return g
}

type generator struct {
	*rand.Rand
	script   Script
	features []string
}

func sample[T any](g *generator, all ...T) T { return all[g.IntN(len(all))] }

func (g *generator) addSites(n int, layouts []string) {
	format := newestFormat
	if g.IntN(6) == 0 {
		format = oldestFormat + g.IntN(newestFormat-oldestFormat)
	}
	for _, name := range siteNames()[:n] {
		g.script.Sites = append(g.script.Sites, SiteSetup{name, sample(g, layouts...), format, g.IntN(2) == 0})
	}
}

// enable adds n of some features.
func (g *generator) enable(features []string, n int) {
	for _, i := range g.Perm(len(features))[:n] {
		g.features = append(g.features, features[i])
	}
}

func (g *generator) addSteps(n int) {
	var names, calm []string
	for _, op := range operations() {
		if op.feature == "" || slices.Contains(g.features, op.feature) {
			weight := op.weight
			if op.feature != "" {
				weight *= sample(g, 1, 2, 2, 4)
			}
			names = append(names, slices.Repeat([]string{op.name}, weight)...)
			if !op.disruptive {
				calm = append(calm, slices.Repeat([]string{op.name}, weight)...)
			}
		}
	}
	// Most steps go to one bucket, so that they meet.
	buckets := []string{versionedBucket, unversionedBucket, lockedBucket}
	favorite := sample(g, versionedBucket, versionedBucket, versionedBucket, lockedBucket)
	if len(g.script.Sites) == 1 {
		favorite = sample(g, buckets...)
	}
	if slices.Contains(g.features, locks) {
		favorite = lockedBucket
	}
	if slices.Contains(g.features, imports) {
		favorite = importedBucket
	}
	buckets = append(buckets, slices.Repeat([]string{favorite}, 12)...)
	keys := []string{"a", "z", "m/n", "a/", "k", "x"}[:2+g.IntN(5)]
	// A store first gets something to lose. Later, calm periods let the effects of one fault spread before the next.
	calmSteps := n / 4
	for range n {
		from := names
		if calmSteps > 0 {
			from, calmSteps = calm, calmSteps-1
		} else if g.IntN(10) == 0 {
			calmSteps = 3 + g.IntN(8)
		}
		g.script.Steps = append(g.script.Steps, Step{
			Operation: sample(g, from...), Site: sample(g, g.script.Sites...).Name, Bucket: sample(g, buckets...), Key: sample(g, keys...),
			Variant: g.IntN(100_000), Pause: sample[time.Duration](g, 0, 0, 0, 0, 0, 0, 1, 1, 3, 3, 3, 12) * time.Second,
		})
	}
}

// insert adds n steps of a feature among the first ones. Each takes the site, bucket and key of the step before it.
func (g *generator) insert(feature string, n, first int) {
	var names []string
	for _, op := range filter(operations(), func(op operation) bool { return op.feature == feature }) {
		names = append(names, slices.Repeat([]string{op.name}, op.weight)...)
	}
	for range n {
		i := g.IntN(first)
		step := g.script.Steps[i]
		step.Operation, step.Variant, step.Pause = sample(g, names...), g.IntN(100_000), 0
		g.script.Steps = slices.Insert(g.script.Steps, i+1, step)
	}
}

// Operations that get options.
const (
	// singleChanges end with the response to their change.
	singleChanges = "put put-conditional put-locked put-kms copy end-upload delete delete-version delete-batch tag retain hold " +
		"post-form copy-part add-user revoke-user bucket-policy"
	// longerWork does not have the operations that bring their own faults, or that must undo a setting at their end.
	longerWork = "begin-upload read list burst race-upload-ends race-bucket-delete race-for-quota split merge days backup " +
		"create-key encrypt resync failover"
)

// addOptions checks the durability of a few steps. If machines may fail, it interrupts some of the others.
func (g *generator) addOptions() {
	durable, faulty := 2, slices.Contains(g.features, machineFaults)
	faults := filter(sortedKeys(nodeFaults()), func(name string) bool {
		return !nodeFaults()[name].betweenNodes || layouts()[g.script.Sites[0].Layout].cluster
	})
	for _, i := range g.Perm(len(g.script.Steps)) {
		step := &g.script.Steps[i]
		single := slices.Contains(strings.Fields(singleChanges), step.Operation)
		during := Interruption{sample(g, faults...), sample(g, diskChange, networkTransfer), 1 + g.IntN(sample(g, 3, 10))}
		switch {
		case single && durable > 0:
			step.Durable, durable = true, durable-1
		case !faulty:
		case single && g.IntN(4) == 0:
			step.During = during
		case slices.Contains(strings.Fields(longerWork), step.Operation) && g.IntN(2) == 0:
			during.Count *= 1 + g.IntN(20)
			step.During = during
		}
	}
}

// addLimits makes up to two limits small. Small ranges would never merge, so histories with merges keep large ones.
func (g *generator) addLimits() {
	names := filter(sortedKeys(limitSetters()), func(name string) bool { return name != rangeRows || !slices.Contains(g.features, ranges) })
	g.script.Limits = Limits{}
	for range 2 {
		g.script.Limits[sample(g, names...)] = sample(g, 1, 2, 3, 7)
	}
}
