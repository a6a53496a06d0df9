package model

import (
	"math/rand/v2"
	"strings"
)

// roundsHistory has one fault at a time, with many requests before, during and after it. The store settles after each,
// so almost nothing is excused. The other histories pile faults up, and can therefore demand much less.
func roundsHistory(seed uint64) Script {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0x726f_756e_64))}
	names := []string{"three-zones-6", "one-drive", "six-drives", "three-zones", "three-drives", "two-machines", "one-drive", "two-drives"}
	layout := names[seed%uint64(len(names))]
	g.script.Sites = []SiteSetup{{siteNames()[0], layout, newestFormat, g.IntN(2) == 0}}
	g.addLimits()
	delete(g.script.Limits, rangeRows) // these buckets would need dozens of ranges
	if layouts()[layout].cluster || g.IntN(2) == 0 {
		g.script.Limits["raft-log"] = 1
	}
	add := func(operations string) {
		for name := range strings.FieldsSeq(operations) {
			g.script.Steps = append(g.script.Steps, Step{
				Operation: name, Site: siteNames()[0], Bucket: versionedBucket, Key: "a", Variant: g.IntN(100_000),
				Durable: name == "put-large" || name == "put-long",
			})
		}
	}
	if seed/uint64(len(names))%2 == 0 {
		add("disable-encryption")
	}
	if layout == "three-zones" { // it needs a single range. The variant with empty disks would rule out later damage
		for _, name := range []string{"return-without-voters", "settle"} {
			g.script.Steps = append(g.script.Steps, Step{Operation: name, Site: siteNames()[0], Bucket: versionedBucket, Key: "a", Variant: 1})
		}
	}
	rare := seed/uint64(len(names))%8 == 7 // for operations that CI runs in saved scripts
	if rare && layout == "three-zones" {
		add("write-at-isolated-nodes settle")
	}
	add("exact-requests")
	rounds := roundsFor(layouts()[layout])
	for _, i := range g.Perm(len(rounds))[:min(len(rounds), 6)] {
		add(rounds[i] + " exact-audit")
	}
	add("exact-rules exact-audit")
	if l := layouts()[layout]; !l.cluster && l.drives >= 3 {
		add("read-only-drive exact-audit")
	}
	if l := layouts()[layout]; !l.cluster && l.drives > 1 {
		add("lose-sector exact-audit rot-metadata exact-audit recover-drive-snapshot")
	} else if !l.cluster {
		add("rot-stopped-manifests exact-audit rot-key-file exact-audit rot-small-files exact-audit rot-index exact-audit")
	}
	if l := layouts()[layout]; !l.cluster {
		add("settle encrypt-clear-text leak-root")
	}
	if rare && layout == "one-drive" {
		add("scrub-unreadable-data")
	} else if layout == "one-drive" {
		add([]string{"exceed-hidden-quota", "reclaim-upload"}[g.IntN(2)])
	} else if layout == "three-drives" {
		add("exceed-hidden-quota")
	}
	if layouts()[layout].cluster {
		add("change-addresses exact-audit")
	}
	if layout == "three-zones" {
		add("verify-without-node exact-audit sign-in-without-majority exact-audit")
		add("found-second-cluster exact-audit truncate-tables settle rot-log-header settle replace-node")
	}
	if l := layouts()[layout]; l.cluster && l.drives > 1 {
		add("reinstall-node exact-audit settle give-up-drive")
	}
	if len(layouts()[layout].zones) == 2 { // last, because a site is never calm after a recovery
		add("give-up-primary exact-requests recover-snapshot recover-lagging recover-again restore-alone restore-behind-recovery")
		add("lose-secondary start-former-primary")
	}
	return g.script
}

// roundsFor returns the rounds that a layout must survive, each as the names of its operations.
func roundsFor(l layout) []string {
	const (
		powerCut = "exact-requests power-cut start put-large"
		resplit  = "exact-requests split exact-requests split kill start"
	)
	switch {
	case len(l.zones) == 2:
		return []string{powerCut, "burst-across-resets", "stop wait exact-requests"}
	case l.cluster:
		return []string{
			powerCut + " put-long", resplit, "burst-across-resets read-at-isolated-nodes", "kill wait exact-requests",
			"destroy-drives exact-requests", "put-in-outage",
		}
	case l.drives > 1:
		return []string{
			powerCut + " put-long", "unplug-drive exact-requests", "exact-requests destroy-drives", "exact-requests rot-drive",
			"io-error exact-requests power-cut", "add-drives exact-requests retire-drive await-moves",
		}
	}
	return []string{powerCut, resplit, "exact-rules exact-rules", "exact-rules restart", "race-transition exact-rules", "delete-during-download exact-rules"}
}
