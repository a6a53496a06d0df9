package metrics

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"cairn/server/status"
	"cairn/server/status/conditions"
)

// statusCollector converts the status to gauges at each scrape, so that metrics and 'cairn status' always agree.
type statusCollector struct {
	look func(context.Context) (status.Status, error)

	up, ready, info                         *prometheus.Desc
	buckets, objects, objectBytes           *prometheus.Desc
	driveUp, driveBytes, driveShards, full  *prometheus.Desc
	driveSlow, driveTakes                   *prometheus.Desc
	driveResting, driveWakes                *prometheus.Desc
	zoneUp                                  *prometheus.Desc
	leader, term, voters, applied           *prometheus.Desc
	pgs                                     *prometheus.Desc
	proof, dirty, repair, repaired, garbage *prometheus.Desc
	garbageAge, leftover                    *prometheus.Desc
	reencodeObjects, reencodeBytes          *prometheus.Desc
	damage                                  damageDescs
	protection                              protectionDescs
	moves                                   moveDescs
	load                                    loadDescs
	condition                               *prometheus.Desc
	lifecycle                               lifecycleDescs
	usage                                   usageDescs
	events                                  eventDescs
	backupAge                               *prometheus.Desc
	certificates                            *prometheus.Desc
	audit                                   auditDescs
	replication                             replicationDescs
	imports                                 importDescs
}

func newStatusCollector(look func(context.Context) (status.Status, error)) *statusCollector {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("cairn_"+name, help, labels, nil)
	}
	return &statusCollector{
		look:            look,
		up:              d("status_up", "1 if this scrape could read the status that the other gauges come from."),
		ready:           d("ready", "1 if reads and writes are served."),
		info:            d("info", "Always 1; the labels identify the software.", "version", "store", "node"),
		buckets:         d("buckets", "Buckets in the store."),
		objects:         d("objects", "Current objects in the store."),
		objectBytes:     d("object_bytes", "Bytes of the current objects, as users count them."),
		driveUp:         d("drive_up", "1 if the drive is active.", "drive", "node", "zone", "path"),
		driveBytes:      d("drive_bytes", "Bytes of the drive: total and free of its file system, live and dead of its shards.", "drive", "node", "zone", "path", "kind"),
		driveShards:     d("drive_shards", "Shards on the drive.", "drive", "node", "zone", "path"),
		full:            d("drive_below_reserve", "1 if the drive is so full that it takes only removals.", "drive", "node", "zone", "path"),
		driveSlow:       d("drive_slow", "1 if the drive is much slower than its peers, and is therefore used last.", "drive", "node", "zone", "path"),
		driveResting:    d("drive_resting", "1 if cairn leaves the hard disk alone, so that it can stop.", "drive", "node", "zone", "path"),
		driveWakes:      d("drive_wakes_total", "Ends of a rest. The disk had to spin up only if the rest was longer than its standby timer.", "drive", "node", "zone", "path", "cause"),
		driveTakes:      d("drive_probe_seconds", "Time that a small read or write takes now on a drive that is used.", "drive", "node", "zone", "path", "kind"),
		zoneUp:          d("zone_drives", "Drives of the zone by state.", "zone", "state"),
		leader:          d("raft_has_leader", "1 if the group has a leader.", "group", "role"),
		term:            d("raft_term", "Term of the group.", "group", "role"),
		voters:          d("raft_voters", "Voters of the group.", "group", "role"),
		applied:         d("raft_applied_index", "Last entry that a replica applied.", "group", "replica", "zone"),
		pgs:             d("placement_groups", "Placement groups by state.", "class", "scheme", "state"),
		proof:           d("zone_rule_ok", "1 if the audit of all placement groups proved that no zone holds more shards than the code can lose."),
		dirty:           d("dirty_slots", "Drives in placement groups that lack shards and are being filled."),
		repair:          d("repair_queue", "Chunks known to lack a shard."),
		repaired:        d("repaired_shards_total", "Shards rebuilt since the start."),
		garbage:         d("garbage_queue", "Removed writes whose chunks still take space."),
		garbageAge:      d("garbage_oldest_seconds", "Age of the oldest of them."),
		leftover:        d("leftover_bytes", "Bytes of moved data that their previous drives have not reclaimed yet."),
		reencodeObjects: d("lift_objects", "Objects, or parts of them, that are in the layout of an earlier set of drives and have not been rewritten yet."),
		reencodeBytes:   d("lift_bytes", "Bytes of them."),
		condition: d("condition", "1 for each thing that is wrong now, as docs/reference/alarms.md lists them; 0 without a "+
			"subject if there is none of the kind.", "condition", "subject"),
		damage:     newDamageDescs(d),
		protection: newProtectionDescs(d),

		certificates: newCertificateDesc(d),
		backupAge:    d("backup_age_seconds", "Time since the last finished backup to a bucket elsewhere began. Absent if there is none."),
		lifecycle:    newLifecycleDescs(d),
		usage:        newUsageDescs(d),
		events:       newEventDescs(d),
		moves:        newMoveDescs(d),
		load:         newLoadDescs(d),
		audit:        newAuditDescs(d),
		replication:  newReplicationDescs(d),
		imports:      newImportDescs(d),
	}
}

// Describe sends nothing, because the set of metrics depends on the status.
func (c *statusCollector) Describe(chan<- *prometheus.Desc) {}

func (c *statusCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	s, err := c.look(ctx)
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(c.up, yes(err == nil))
	if err != nil {
		return
	}
	gauge(c.ready, yes(s.Ready))
	gauge(c.info, 1, s.Version, s.StoreID, s.Node)
	if !slices.Contains(s.Usage.Unknown, "buckets") { // an unknown value is absent, not 0
		gauge(c.buckets, float64(s.Usage.Buckets))
	}
	if !slices.Contains(s.Usage.Unknown, "objects") {
		gauge(c.objects, float64(s.Usage.Objects))
		gauge(c.objectBytes, float64(s.Usage.Bytes))
	}
	c.usage.collect(ch, &s)
	c.events.collect(ch, s.Events)
	c.audit.collect(ch, s.Audit)
	c.replication.collect(ch, &s)
	c.imports.collect(ch, s.Import)
	for _, d := range s.Drives {
		node := nodeLabel(&d)
		if d.State != status.Unknown && d.State != status.Joining {
			gauge(c.driveUp, yes(d.State == "active"), d.ID, node, d.Zone, d.Path)
		}
		if d.Unknown {
			continue
		}
		gauge(c.full, yes(d.BelowReserve), d.ID, node, d.Zone, d.Path)
		gauge(c.driveSlow, yes(d.Slow), d.ID, node, d.Zone, d.Path)
		c.collectRest(ch, &d)
		if d.WriteSeconds > 0 {
			gauge(c.driveTakes, d.ReadSeconds, d.ID, node, d.Zone, d.Path, "read")
			gauge(c.driveTakes, d.WriteSeconds, d.ID, node, d.Zone, d.Path, "write")
		}
		gauge(c.driveShards, float64(d.Shards), d.ID, node, d.Zone, d.Path)
		for kind, v := range map[string]int64{"total": d.BytesTotal, "free": d.BytesFree, "live": d.BytesLive, "dead": d.BytesDead} {
			gauge(c.driveBytes, float64(v), d.ID, node, d.Zone, d.Path, kind)
		}
	}
	for _, z := range s.Zones {
		gauge(c.zoneUp, float64(z.Active), z.Name, "active")
		gauge(c.zoneUp, float64(z.Drives-z.Active), z.Name, "down")
	}
	for _, g := range s.Groups {
		id := strconv.FormatUint(g.ID, 10)
		gauge(c.leader, yes(g.Leader != ""), id, g.Role)
		gauge(c.term, float64(g.Term), id, g.Role)
		gauge(c.voters, float64(g.Voters), id, g.Role)
		for _, r := range g.Replicas {
			gauge(c.applied, float64(r.Applied), id, r.ID, r.Zone)
		}
	}
	for _, p := range s.PGs {
		gauge(c.pgs, float64(p.Healthy), p.Class, p.Scheme, "healthy")
		gauge(c.pgs, float64(p.Degraded), p.Class, p.Scheme, "degraded")
		gauge(c.pgs, float64(p.Refused), p.Class, p.Scheme, "refused")
	}
	c.protection.collect(ch, &s)
	gauge(c.proof, yes(s.Proof.OK))
	gauge(c.dirty, float64(s.Redundancy.DirtySlots))
	gauge(c.repair, float64(s.Redundancy.RepairQueue))
	gauge(c.reencodeObjects, float64(s.Redundancy.ReencodeObjects))
	gauge(c.reencodeBytes, float64(s.Redundancy.ReencodeBytes))
	ch <- prometheus.MustNewConstMetric(c.repaired, prometheus.CounterValue, float64(s.Redundancy.Repaired))
	gauge(c.garbage, float64(s.Redundancy.GarbageQueue))
	gauge(c.leftover, float64(s.Redundancy.LeftoverBytes))
	if t := s.Redundancy.GarbageOldest; t != nil {
		gauge(c.garbageAge, time.Since(*t).Seconds())
	}
	if s.Backup != nil && s.Backup.AgeSeconds != nil {
		gauge(c.backupAge, *s.Backup.AgeSeconds)
	}
	c.conditions(ch, s.Conditions)
	c.damage.collect(ch, &s)
	collectCertificates(ch, c.certificates, &s)
	c.moves.collect(ch, &s)
	c.load.collect(ch, &s.Load)
	if s.Lifecycle != nil {
		c.lifecycle.collect(ch, s.Lifecycle)
	}
}

func yes(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// nodeLabel returns the node of a drive. It returns "", which Prometheus treats as a missing label, for a single-node
// store.
func nodeLabel(d *status.Drive) string {
	if d.Node == "node-1" {
		return ""
	}
	return d.Node
}

// conditions exports a metric for every kind of condition, so that an alert on a condition that has never occurred is
// valid.
func (c *statusCollector) conditions(ch chan<- prometheus.Metric, all []status.Condition) {
	there, rows := map[string]bool{}, conditions.ByName()
	for i := range all {
		name, subject := all[i].Name, all[i].Subject
		if rows[name].OfBucket {
			if subject = ""; there[name] {
				continue
			}
		}
		there[name] = true
		ch <- prometheus.MustNewConstMetric(c.condition, prometheus.GaugeValue, 1, name, subject)
	}
	for _, r := range conditions.Table() {
		if !there[r.Name] && r.Seen() {
			ch <- prometheus.MustNewConstMetric(c.condition, prometheus.GaugeValue, 0, r.Name, "")
		}
	}
}

func (c *statusCollector) collectRest(ch chan<- prometheus.Metric, d *status.Drive) {
	if d.Rest == nil {
		return
	}
	ch <- prometheus.MustNewConstMetric(c.driveResting, prometheus.GaugeValue, yes(d.Rest.Resting), d.ID, nodeLabel(d), d.Zone, d.Path)
	for cause, n := range d.Rest.Wakes {
		ch <- prometheus.MustNewConstMetric(c.driveWakes, prometheus.CounterValue, float64(n), d.ID, nodeLabel(d), d.Zone, d.Path, cause)
	}
}
