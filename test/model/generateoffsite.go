package model

import (
	"math/rand/v2"
	"strings"
)

// GenerateOffsite returns a history of backups, tiers and restores at a provider, with some episodes. It has its own seeds,
// because its stores are off for weeks, which the other operations do not expect.
func GenerateOffsite(seed uint64, episodes int) Script {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0x6f66_6673))}
	layout := sample(g, "one-drive", "one-drive", "one-drive", "two-drives", "three-drives", "three-zones")
	g.script.Sites = []SiteSetup{{siteNames()[0], layout, newestFormat, true}}
	if g.IntN(2) == 0 {
		g.script.Limits = Limits{"page-rows": sample(g, 1, 2, 7)}
	}
	// Most stores have their backup and their tier in different buckets.
	buckets := map[string]string{"start-backup": backupBucket, "start-tier": sample(g, tierBucket, tierBucket, backupBucket)}
	add := func(operations string) {
		for name := range strings.FieldsSeq(operations) {
			step := Step{Operation: name, Site: siteNames()[0], Bucket: buckets[name], Key: "a", Variant: g.IntN(100_000)}
			if step.Bucket == "" || g.IntN(8) == 0 {
				step.Bucket = sample(g, backupBucket, tierBucket)
			}
			g.script.Steps = append(g.script.Steps, step)
		}
	}
	add("change-objects change-objects")
	add(sample(g, "start-backup", "start-tier", "start-backup start-tier", "start-tier start-backup"))
	for range episodes {
		add(sample(g,
			"change-objects rotate-keys start-backup",
			"change-objects disturb-round drill-round heal-cloud",
			"change-objects disturb-round heal-cloud",
			"change-objects lose-file",
			"stop-backup pass-days",
			"start-backup overwrite-for-months",
			"start-backup rehearse-restore",
			"start-tier disturb-move heal-cloud",
			"start-tier move-without-rounds",
			"start-tier retrieve-archive",
			"end-tier",
			"fail-cloud change-objects pass-days heal-cloud",
			"damage-files drill-round pass-days heal-cloud",
			"change-objects crash-store read-objects",
			"start-backup restore-store change-objects",
			"start-backup restore-store confirm-store change-objects",
			"restore-own-metadata pass-days confirm-store",
			"start-tier restore-before-move confirm-store",
			"clone-store change-objects change-objects",
			"destroy-store confirm-store forget-store",
			"change-objects pass-days drill-round",
			"change-objects outlast-retention read-objects",
			"change-objects outlast-retention drill-round",
		))
	}
	add("change-objects outlast-retention")
	return g.script
}
