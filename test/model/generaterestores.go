package model

import (
	"math/rand/v2"
	"slices"
	"time"
)

// GenerateRestores returns a history that remembers the state of one bucket after every change, and restores it again
// and again. Each round begins with an event in the store, and seven rounds have all kinds of them. Consecutive seeds
// go through the kinds of buckets and of replication.
func GenerateRestores(seed uint64, rounds int) Script {
	setups := []restoreSetup{
		{versionedBucket, true, ""},
		{unversionedBucket, true, ""},
		{versionedBucket, true, "mirror"},
		{versionedBucket, false, ""},
		{lockedBucket, true, ""},
		{versionedBucket, true, "replicate"},
	}
	g := restoreGenerator{&generator{Rand: rand.New(rand.NewPCG(seed, 0x756e_646f))}, setups[seed%uint64(len(setups))], "west"}
	g.begin()
	var events []func()
	for range rounds {
		if len(events) == 0 {
			events = g.events()
		}
		events[0]()
		events = events[1:]
		for range 6 {
			g.change(1)
			g.add("restore-bucket")
		}
	}
	if g.history {
		g.add("end-history")
		g.scrubHiddenVersion()
	}
	return g.script
}

type restoreSetup struct {
	bucket      string
	history     bool
	replication string // the operation that starts it, if any
}

type restoreGenerator struct {
	*generator
	restoreSetup
	site string // accepts the writes
}

// add adds a step with random choices, and returns it for changes.
func (g *restoreGenerator) add(operation string) *Step {
	g.script.Steps = append(g.script.Steps, Step{
		Operation: operation, Site: g.site, Bucket: g.bucket, Key: sample(g.generator, "a", "a/b", "k", "m/n", "z"), Variant: g.IntN(1 << 30),
	})
	return &g.script.Steps[len(g.script.Steps)-1]
}

// Variants that select one form of an operation.
const (
	putShards          = 4  // large enough for a transition
	ninetyDays         = 2  // of history
	transitionRule     = 9  // after three days, to a class that clients can read
	expirationRule     = 24 // of current versions after three days, and of noncurrent ones after one
	replicateOneWay    = 2  // with deletes; 3 is without them
	completeLastUpload = 1
)

func (g *restoreGenerator) begin() {
	layout := sample(g.generator, "three-drives", "three-drives", "three-drives", "six-drives", "three-zones")
	g.script.Sites = []SiteSetup{{"west", layout, newestFormat, g.IntN(2) == 0}}
	if g.replication != "" {
		g.script.Sites = append(g.script.Sites, SiteSetup{"east", "three-drives", newestFormat, false})
	}
	for range 6 {
		g.add("put").Variant = putShards
	}
	if g.history {
		g.add("set-history").Variant = ninetyDays
	}
	if g.replication != "" {
		step := g.add(g.replication)
		step.Variant, step.Pause = replicateOneWay+g.IntN(2), 10*time.Second
	}
	g.change(6)
}

func (g *restoreGenerator) change(times int) {
	operations := []string{"put", "put", "put", "delete", "delete-version", "delete-version", "copy", "begin-upload"}
	if g.bucket == lockedBucket {
		operations = append(operations, "put-locked")
	}
	for range times {
		if g.add(sample(g.generator, operations...)).Operation == "begin-upload" {
			g.add("remember")
			g.add("end-upload").Variant = completeLastUpload
		}
		g.add("remember")
		if g.replication == "mirror" && g.site == "west" {
			g.add("remember").Site = "east"
		}
	}
}

// events returns the beginnings of the next rounds.
func (g *restoreGenerator) events() []func() {
	const pause = 12 * time.Second
	rule := func(variant int) {
		for range 2 {
			g.add("put").Variant = putShards
			g.add("remember")
		}
		step := g.add("lifecycle-rule")
		step.Variant, step.Pause = variant, 4*lifecycleDay
		g.add("remember")
	}
	groups := [][]func(){
		{func() { g.add("split").Pause = time.Second }, func() { g.add("merge") }},
		{func() { g.add("destroy-drive").Pause = pause }, g.settleAndFailOver},
		{func() { g.add("restart").Pause = pause }},
		{func() { rule(transitionRule) }},
		{func() { rule(expirationRule) }},
	}
	g.Shuffle(len(groups), func(i, j int) { groups[i], groups[j] = groups[j], groups[i] })
	return slices.Concat(groups...)
}

func (g *restoreGenerator) settleAndFailOver() {
	g.add("settle")
	if g.replication == "mirror" && g.site == "west" {
		g.add("failover").Pause = 10 * time.Second
		g.site = "east"
	}
}

// scrubHiddenVersion restores a version that was hidden while the scrub looked for orphans of its age.
func (g *restoreGenerator) scrubHiddenVersion() {
	remove := "delete-version"
	if g.bucket == unversionedBucket {
		remove = "delete"
	}
	for _, operation := range []string{"put", "age-chunks", "remember", remove, "scrub", "restore-bucket"} {
		step := g.add(operation)
		if step.Key, step.Variant, step.Pause = "a", 0, 12*time.Second; operation == "put" {
			step.Variant = putShards
		}
	}
}
