package show

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

func table(w io.Writer, title string, rows func(w io.Writer)) {
	terminal.Fprintf(w, "\n%s\n", title)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	rows(t)
	t.Flush()
}

func printNodes(w io.Writer, s *status.Status) {
	if len(s.Nodes) == 0 {
		return
	}
	table(w, "NODES", func(w io.Writer) {
		for _, n := range s.Nodes {
			knows := "unreachable"
			if n.Format != 0 {
				knows = fmt.Sprintf("supports format %d", n.Format)
			} else if slices.ContainsFunc(s.Troubles, func(t status.Trouble) bool { return t.Name == "node-away" && t.Subject == n.Name }) {
				knows = "takes no part"
			}
			switch {
			case n.MayStop:
				knows += "; may stop now"
			case n.MayStopIfAwake:
				knows += "; before you stop it, test the resting drives with 'cairn doctor'"
			case n.StopWait != "":
				knows += "; do not stop it yet. " + n.StopWait
			case n.StopEffect != "":
				knows += "; needed. " + n.StopEffect
			}
			terminal.Fprintf(w, "  %s\tzone %s\t%s\t%s\t%s\t%s\n", n.Name, n.Zone, loud(n.State, "active"), strings.Join(n.Addresses, " "), n.Version, knows)
		}
	})
}

func printZones(w io.Writer, s *status.Status) {
	table(w, "ZONES", func(w io.Writer) {
		for _, z := range s.Zones {
			terminal.Fprintf(w, "  %s\t%s\t%d of %s\t%s free of %s\n", z.Name, loud(z.State, "up"), z.Active, status.Plural(z.Drives, "drive"),
				status.Bytes(z.BytesFree), status.Bytes(z.BytesTotal))
		}
	})
}

// Drives writes a line for each drive.
func Drives(w io.Writer, s *status.Status) {
	table(w, "DRIVES", func(w io.Writer) {
		for _, d := range s.Drives {
			state := loud(d.State, "active")
			if d.BelowReserve {
				state += ", FULL"
			}
			holds := fmt.Sprintf("%s, %s\t%s free", status.Plural(int(d.Shards), "shard"), status.Bytes(d.BytesLive), status.Bytes(d.BytesFree))
			switch {
			case d.Unknown:
				holds = "contents unknown\t"
			case d.Seen != nil:
				holds = fmt.Sprintf("%s, %s\t%s free when last seen, %s", status.Plural(int(d.Shards), "shard"), status.Bytes(d.BytesLive),
					status.Bytes(d.BytesFree), status.Moment(*d.Seen))
			}
			if d.Label != "" {
				d.Path += " (" + d.Label + ")"
			}
			terminal.Fprintf(w, "  %s\tzone %s\t%s\t%s\t%s\n", cmp.Or(short(d.ID), "-"), place(d.Zone, d.Node), state, d.Path, terminal.Formatted(holds))
		}
	})
	for i := range s.Drives {
		if d := &s.Drives[i]; d.Trouble != "" {
			terminal.Fprintf(w, "  %s %s: %s\n", cmp.Or(short(d.ID), "-"), d.Path, cmp.Or(d.Fault, d.Trouble))
		}
	}
}

// printDisks writes the SMART verdict of each disk, or why there is none.
func printDisks(w io.Writer, s *status.Status) {
	table(w, "DISKS", func(w io.Writer) {
		for i := range s.Drives {
			d := &s.Drives[i]
			if d.State == "active" && len(d.Disks) == 0 {
				terminal.Fprintf(w, "  %s\t%s\t-\tNo disk is known. cairn looks within a minute, but cannot see below ZFS, Btrfs or network file systems.\n", short(d.ID), d.Path)
			}
			for _, disk := range d.Disks {
				terminal.Fprintf(w, "  %s\t%s\t%s\t%s\n", short(d.ID), d.Path, disk.Device, cmp.Or(loud(disk.Health, status.DiskPassed),
					disk.Unchecked))
			}
		}
	})
}

func printGroups(w io.Writer, s *status.Status) {
	table(w, "METADATA", func(w io.Writer) {
		for _, g := range s.Groups {
			leader := "NO LEADER"
			var where []string
			for _, r := range g.Replicas {
				if r.ID == g.Leader {
					leader = fmt.Sprintf("leader in zone %s on %s", place(r.Zone, r.Node), short(r.Drive))
				}
				name := r.Zone + "/" + short(r.Drive)
				if r.Node != "" && r.Node != "node-1" {
					name = r.Zone + "/" + r.Node + "/" + short(r.Drive)
				}
				if r.State != "leader" && r.State != "follower" {
					name += " (" + r.State + ")"
				}
				where = append(where, name)
			}
			terminal.Fprintf(w, "  group %d\t%s\t%s\t%s\t%s\t%s\n", g.ID, g.Role, status.Plural(g.Voters, "voter"), leader, g.Survives,
				strings.Join(where, " "))
		}
	})
}

// planTolerance describes which failures the class survives.
func planTolerance(p *status.Plan) string {
	if p.Offsite != "" {
		return "depends on the provider of " + p.Offsite
	}
	if p.SurvivesNow != "" && p.SurvivesNow != p.Survives {
		return "currently survives " + p.SurvivesNow
	}
	text := "survives " + p.Survives
	if strings.HasPrefix(p.Survives, "nothing") {
		text = "no drive may fail"
	}
	if p.ShardsSurvive != "" && p.ShardsSurvive != p.Survives {
		text += ", because of the metadata or keys; the shards survive " + p.ShardsSurvive
	}
	return text
}

func printPlans(w io.Writer, s *status.Status) {
	table(w, "STORAGE CLASSES", func(w io.Writer) {
		for i := range s.Plans {
			p := &s.Plans[i]
			terminal.Fprintf(w, "  %s\t%s, small %s\t%.2f bytes per byte\t%s\t%s\n", p.Class, p.Scheme, p.Small, p.Overhead, planTolerance(p),
				planMark(p))
		}
	})
	table(w, "PLACEMENT GROUPS", func(w io.Writer) {
		for _, p := range s.PGs {
			line := fmt.Sprintf("  %s\t%s\t%s\t%d healthy", p.Class, p.Scheme, status.Plural(p.Count, "group"), p.Healthy)
			if p.Degraded > 0 {
				line += fmt.Sprintf(", %d DEGRADED", p.Degraded)
			}
			if p.Refused > 0 {
				line += fmt.Sprintf(", %d TAKE NO WRITES", p.Refused)
			}
			terminal.Fprintln(w, terminal.Formatted(line))
		}
	})
}

// printDetails writes the progress of background work.
func printDetails(w io.Writer, s *status.Status) {
	r := &s.Redundancy
	fmt.Fprintf(w, "\nREDUNDANCY\n")
	terminal.Fprintf(w, "  repair: %s in placement groups to rebuild, %s with missed writes, %s repaired since the start\n",
		status.Plural(r.DirtySlots, "position"), atLeast(r.RepairQueue, r.RepairMore, "chunk"), status.Plural(int(r.Repaired), "shard"))
	printScrub(w, s)
	printWalks(w, s)
	garbage := atLeast(r.GarbageQueue, r.GarbageMore, "removal")
	if r.GarbageQueue == 1 {
		terminal.Fprintf(w, "  garbage: %s has to be reclaimed\n", garbage)
	} else {
		terminal.Fprintf(w, "  garbage: %s have to be reclaimed\n", garbage)
	}
	if r.InterruptedBytes > 0 {
		terminal.Fprintf(w, "  interrupted: at least %s of unfinished writes, to be reclaimed after a day\n", status.Bytes(r.InterruptedBytes))
	}
	if r.LeftoverBytes > 0 {
		terminal.Fprintf(w, "  moved: %s of old copies on the previous drives, to be reclaimed\n", status.Bytes(r.LeftoverBytes))
	}
	rule := "zone rule"
	if len(s.Proof.Violations) > 0 && len(s.Removals) == 0 {
		rule += " VIOLATED"
	} else if !s.Proof.OK {
		rule += " NOT MET YET"
	}
	terminal.Fprintf(w, "  %s: %s\n", rule, s.Proof.Line)
	terminal.Fprintf(w, "\nstore %s   format %d\n", s.StoreID, s.Format.Store)
	terminal.Fprintf(w, "cryptography on this node: %s\n", cryptographyText(s))
}

// cryptographyText says which implementations this node uses.
func cryptographyText(s *status.Status) string {
	if len(s.Assembly) == 0 {
		return "Go's standard library"
	}
	return fmt.Sprintf("cairn's own assembly (%s) and Go's standard library", strings.Join(s.Assembly, ", "))
}

// printScrub sums up the scrubs of the nodes.
func printScrub(w io.Writer, s *status.Status) {
	var shards, bad, repaired int64
	var oldest *time.Time
	ended := 0
	for _, p := range s.Redundancy.Scrub {
		shards, bad, repaired = shards+p.Shards, bad+p.Bad+p.BadNow, repaired+p.Repaired+p.RepairedNow
		if p.Ended != nil {
			if ended++; oldest == nil || p.Ended.Before(*oldest) {
				oldest = p.Ended
			}
		}
	}
	if n := len(s.Redundancy.Scrub); n > 0 && ended < n {
		terminal.Fprintf(w, "  scrub: first pass in progress on %s; found %d damaged shards, repaired %d\n",
			status.Plural(n-ended, "node"), bad, repaired)
	} else if n > 0 {
		terminal.Fprintf(w, "  scrub: last pass ended %s, read %s; found %d damaged, repaired %d since it began\n", status.Moment(*oldest),
			status.Plural(int(shards), "shard"), bad, repaired)
	}
}
