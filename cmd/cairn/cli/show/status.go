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

// Status writes what an operator who is woken at night needs first, as of now: whether clients are served, what to do,
// and how safe the data is meanwhile. A healthy store takes a dozen lines.
func Status(w io.Writer, s *status.Status, now time.Time) {
	printSummary(w, s, now, false)
	terminal.Fprintf(w, "\nStore %s. For every node, drive, storage class and metadata replica, run 'cairn status --all'.\n", s.StoreID)
}

// StatusAll writes the same as Print, and all other details.
func StatusAll(w io.Writer, s *status.Status, now time.Time) {
	printSummary(w, s, now, true)
	printCertificates(w, s)
	printNodes(w, s)
	printZones(w, s)
	Drives(w, s)
	printDisks(w, s)
	printRest(w, s)
	printRemovals(w, s)
	printGroups(w, s)
	printLoad(w, &s.Load)
	printPlans(w, s)
	printDetails(w, s)
	if s.Redundancy.Repairing != "" {
		terminal.Fprintf(w, "\n%s\n", s.Redundancy.Repairing)
	}
}

func printSummary(w io.Writer, s *status.Status, now time.Time, all bool) {
	printAlarm(w, s, all)
	state := "ready"
	if !s.Ready {
		state = "NOT READY: " + s.NotReady
	}
	terminal.Fprintf(w, "cairn %s   %s   S3 on %s   up %s\n", s.Version, state, s.S3, status.Span(now.Sub(s.Started)))
	if s.Unsure != "" && len(s.Nodes) < 2 {
		terminal.Fprintf(w, "OUTDATED: node %s cannot read the metadata and shows the last state that it knows.\n", s.Node)
	} else if s.Unsure != "" {
		terminal.Fprintf(w, "OUTDATED: node %s has no contact with the rest of the cluster and shows the last state that it knows.\n", s.Node)
	}
	if len(s.Warnings) > 0 {
		fmt.Fprintln(w)
	}
	for _, v := range s.Warnings {
		terminal.Fprintf(w, "! %s\n", v)
	}
	fmt.Fprintln(w)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	head := ""
	line := func(what, format string, args ...any) { // a label is written once before several lines
		if what == head {
			what = ""
		} else {
			head = what
		}
		terminal.Fprintf(t, "  %s\t%s\n", what, fmt.Sprintf(format, args...))
	}
	line("stored", "%s", storedText(s))
	line("space", "%s", spaceText(s))
	for _, text := range mediaLines(s.Media, false) {
		line("media", "%s", text)
	}
	if load := loadSummary(&s.Load); load != "" {
		line("load", "%s", load)
	}
	printWhoIsUp(line, s)
	if text := restSummary(s); text != "" {
		line("resting", "%s", text)
	}
	printProtection(line, s)
	if s.Sharing != "" {
		line("protection", "%s", s.Sharing)
	}
	if all && s.Assumption != "" {
		line("protection", "%s", s.Assumption)
	}
	printLevel(line, s)
	printRedundancy(line, s, all)
	if s.Backup != nil {
		line("backup", "%s", s.Backup.Text)
	}
	printMoving(line, s)
	printEncrypting(line, s)
	printReplication(line, s)
	printImport(line, s)
	printSetAside(line, s, all)
	if s.Format.Store != 0 && s.Format.Store < s.Format.Newest { // 0: the node has no topology yet
		line("format", "%d; the upgrade to format %d is not finalized: %s",
			s.Format.Store, s.Format.Newest, cmp.Or(s.Format.Waits, "finalizing now"))
	}
}

// lostPrinted is the maximum number of lost objects that are printed by name.
const lostPrinted = 10

// printAlarm writes the most important problems first: clients cannot read data that they have stored.
func printAlarm(w io.Writer, s *status.Status, all bool) {
	r, mark := &s.Redundancy, "LOST"
	if r.DoubtOfLoss != "" {
		mark = "MISSING"
		terminal.Fprintf(w, "DATA MISSING: the drives lack data of %s. %s.\n", status.Plural(int(r.LostObjects), "object"), r.DoubtOfLoss)
	} else if r.LostObjects > 0 {
		terminal.Fprintf(w, "DATA LOST: %s cannot be read completely. Bring back any missing drives. Otherwise, upload each object again "+
			"or delete it. With versioning, delete the version that 'cairn verify' names.\n", status.Plural(int(r.LostObjects), "object"))
	}
	for i, o := range r.Lost {
		if i == lostPrinted {
			terminal.Fprintf(w, "  ! and %d more; 'cairn verify' lists all of them\n", r.LostObjects-lostPrinted)
			break
		}
		switch {
		case all:
			terminal.Fprintf(w, "  ! %s %s/%q: %s\n", mark, o.Bucket, o.Key, o.Why)
		case o.InHistory && r.DoubtOfLoss == "":
			terminal.Fprintf(w, "  ! LOST %s/%q: %s\n", o.Bucket, o.Key, status.LostInHistory("too few shards are intact"))
		default:
			terminal.Fprintf(w, "  ! %s %s/%q\n", mark, o.Bucket, o.Key)
		}
	}
	isDown := slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Name == s.Node && n.State == "down" })
	if r.Unreadable > 0 && isDown && s.NotReady != "" { // the next line has the cause, which need not be the network
		return
	}
	if r.Unreadable > 0 && isDown {
		terminal.Fprintf(w, "UNAVAILABLE: some objects cannot be read (503), and the others count this node as down; check its network\n")
	} else if r.Unreadable > 0 {
		terminal.Fprintf(w, "UNAVAILABLE: some objects cannot be read (503); bring back %s\n", downText(s))
	}
}

// downPrinted is the maximum number of nodes and drives that the first line names.
const downPrinted = 5

// downText names the nodes that are down, and the drives that are down on other nodes.
func downText(s *status.Status) string {
	var names []string
	nodeDown := map[string]bool{}
	for _, n := range s.Nodes {
		if n.State == "down" || (n.State == "active" && n.Silent) {
			names, nodeDown[n.Name] = append(names, "node "+n.Name), true
		}
	}
	for i := range s.Drives {
		switch d := &s.Drives[i]; {
		case nodeDown[d.Node] || (d.State != "down" && (d.State != "active" || !d.Fails())):
		case len(s.Nodes) > 1:
			names = append(names, "drive "+d.Node+":"+d.Path)
		default:
			names = append(names, "drive "+d.Path)
		}
	}
	switch {
	case len(names) == 0:
		return "the drives and nodes that are down"
	case len(names) > downPrinted:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:downPrinted], ", "), len(names)-downPrinted)
	}
	return strings.Join(names, ", ")
}

// storedText describes what is stored. What could not be read is unknown, not zero.
func storedText(s *status.Status) string {
	u := &s.Usage
	buckets, objects := status.Plural(int(u.Buckets), "bucket"), fmt.Sprintf("%s, %s", status.Plural(int(u.Objects), "object"),
		status.Bytes(u.Bytes))
	var old, uploads int64
	for _, c := range u.Classes {
		old, uploads = old+c.Versions, uploads+c.UploadBytes
	}
	if old > 0 {
		objects = fmt.Sprintf("%s and %s, %s", status.Plural(int(u.Objects), "object"), status.Plural(int(old), "old version"),
			status.Bytes(u.Bytes))
	}
	if uploads > 0 {
		objects += fmt.Sprintf(", %s of unfinished uploads", status.Bytes(uploads))
	}
	if u.HistoryBytes > 0 {
		objects += fmt.Sprintf(", %s of history", status.Bytes(u.HistoryBytes))
	}
	if slices.Contains(u.Unknown, "buckets") {
		buckets = "buckets unknown"
	}
	switch {
	case slices.Contains(u.Unknown, "objects"):
		objects = "objects unknown"
	case u.Partial:
		objects += ", and more in metadata that is unavailable"
	}
	if len(u.Unknown) == 2 {
		return "unknown: the metadata is unavailable"
	}
	return buckets + ", " + objects
}

func spaceText(s *status.Status) string {
	var free, total int64
	counted := map[string]bool{} // file systems
	for i := range s.Drives {
		d := &s.Drives[i]
		if key := d.Node + " " + d.FileSystem; d.State != "removed" && d.HoldsShards() && (d.FileSystem == "" || !counted[key]) {
			counted[key] = true
			free, total = free+d.BytesFree, total+d.BytesTotal
		}
	}
	text := fmt.Sprintf("%s free of %s", status.Bytes(free), status.Bytes(total))
	switch {
	case s.Space != nil && s.Space.Full:
		text = fmt.Sprintf("FULL; the drives have %s", text)
	case s.Space != nil:
		text = fmt.Sprintf("room for about %s of objects; the drives have %s", status.Bytes(s.Space.UsableBytes), text)
	}
	if slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.Unknown && d.State != "removed" }) {
		text += ", not counting drives that do not report it"
	}
	if s.Forecast != nil {
		text += fmt.Sprintf("; full around %s at %s per day", s.Forecast.Until.Format(time.DateOnly), status.Bytes(s.Forecast.PerDay))
	}
	return text
}

// printWhoIsUp writes the numbers of nodes and drives that are up.
func printWhoIsUp(line func(what, format string, args ...any), s *status.Status) {
	if len(s.Nodes) > 0 {
		up := 0
		for _, n := range s.Nodes {
			if n.State == "active" && !n.Silent {
				up++
			}
		}
		line("nodes", "%d of %d up", up, len(s.Nodes))
	}
	up, all := 0, 0
	var zones []string
	for _, z := range s.Zones {
		up, all = up+z.Active, all+z.Drives
		switch {
		case z.State == "up":
			zones = append(zones, z.Name)
		case z.State == "degraded":
			zones = append(zones, fmt.Sprintf("%s (%d of %d)", z.Name, z.Active, z.Drives))
		default:
			zones = append(zones, z.Name+" ("+strings.ToUpper(z.State)+")")
		}
	}
	if all == 0 {
		line("drives", "unknown: the metadata is unavailable")
	} else if len(zones) > 1 {
		line("drives", "%d of %d up in zones %s", up, all, strings.Join(zones, ", "))
	} else {
		line("drives", "%d of %d up", up, all)
	}
}

// printProtection writes which failures the store survives.
func printProtection(line func(what, format string, args ...any), s *status.Status) {
	if s.Protection != nil {
		line("protection", "%s", s.Protection.Text)
	}
}

// faultsPrinted is the maximum number of problems of metadata, keys and contents that are printed.
const faultsPrinted = 5

// printRedundancy writes what is less safe than it should be. Unless all is set, it leaves out what follows from the first line.
func printRedundancy(line func(what, format string, args ...any), s *status.Status, all bool) {
	r := &s.Redundancy
	const what = "data"
	healthy := "healthy"
	if slices.ContainsFunc(s.Usage.Classes, func(c status.ClassUsage) bool { return c.OffsiteBytes > 0 }) {
		healthy = "healthy on the drives" // the checks do not read from providers
	}
	switch {
	case r.Unreadable > 0:
		line(what, "UNAVAILABLE: some objects cannot be read now; 'cairn verify' lists them")
	case r.Whole && r.Checked != nil:
		line(what, "%s; last full check: %s", healthy, status.Moment(*r.Checked))
	case r.Whole:
		line(what, "%s: nothing is known to be missing or damaged", healthy)
	}
	for _, b := range s.Offsite {
		if b.HasLostData() {
			line(what, "LOST: %s missing or damaged in %s", status.Plural(int(b.LostPacks), "data file"), b.Location)
		}
	}
	short := r.AtRisk != nil && r.AtRisk.Objects > 0
	switch k := r.AtRisk; { // in bytes, because cairn counts the parts of an object one by one
	case r.Unreadable > 0: // the figures include the unreadable data
	case short && k.BareObjects > 0:
		line(what, "AT RISK: %s may be lost if one more drive fails", status.Bytes(k.BareBytes))
	case short:
		line(what, "DEGRADED: %s with missing shards or copies", status.Bytes(k.Bytes))
	case r.RepairQueue > 0:
		line(what, "DEGRADED: %s without all shards", atLeast(r.RepairQueue, r.RepairMore, "write"))
	case r.DirtySlots > 0 && k == nil:
		line(what, "DEGRADED: some drives lack shards")
	}
	if r.DamagedShards > 0 && r.LostObjects > 0 {
		line(what, "DAMAGED: %s missing or corrupt; cairn cannot repair those of lost objects", status.Plural(int(r.DamagedShards), "shard"))
	} else if r.DamagedShards > 0 {
		line(what, "DAMAGED: %s missing or corrupt; to repair them now, run 'cairn verify --repair'",
			status.Plural(int(r.DamagedShards), "shard"))
	}
	for i := range min(len(r.Faults), faultsPrinted) {
		line(what, "DAMAGED: %s", r.Faults[i])
	}
	if more := int64(len(r.Faults)) - faultsPrinted + r.MoreFaults; more > 0 {
		line(what, "DAMAGED: and %d more; 'cairn verify' lists all", more)
	}
	for _, v := range s.Proof.Violations {
		if len(s.Removals) > 0 {
			line(what, "new objects already have the protection of the drives that stay")
			break
		}
		if !all {
			line(what, "zone rule VIOLATED: some data is not spread over the zones yet")
			break
		}
		line(what, "zone rule VIOLATED: %s", v)
	}
	unknown := r.NotKnown
	switch {
	case all:
	case slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Leader == "" }) || s.Unsure != "":
		unknown = []string{"the metadata is unavailable"}
	case short && len(s.Warnings) > 0:
		unknown = nil
	}
	for _, v := range unknown {
		line(what, "unknown: %s", v)
	}
}

// printMoving writes which data is being moved, why, and the time left.
func printMoving(line func(what, format string, args ...any), s *status.Status) {
	told := map[string]bool{}
	for i := range s.Moves {
		m := &s.Moves[i]
		told[m.Who] = true
		line("moving", "%s", moveText(m))
	}
	if m := s.OffsiteMoves; m != nil && m.HomeBytes > 0 {
		line("moving", "bringing data home from a bucket elsewhere: %s left", status.Bytes(m.HomeBytes))
	}
	if m := s.OffsiteMoves; m != nil && m.OutBytes > 0 {
		line("moving", "sending data to the bucket of its class: %s left", status.Bytes(m.OutBytes))
	}
	for _, l := range s.Removals {
		if !told[l.Who] && !l.Stuck {
			line("moving", "removing %s: %s", l.Who, l.Why)
		}
	}
	if s.Redundancy.ReencodeObjects > 0 && !slices.ContainsFunc(s.Moves, func(m status.Move) bool { return m.Kind == status.MoveReencode }) {
		line("moving", "%s", reencoded(s.Redundancy.ReencodeObjects, s.Redundancy.ReencodeBytes))
	}
}

// moveText returns a move in one line.
func moveText(m *status.Move) string {
	if m.Kind == status.MoveRepair && m.Left == 0 && m.WaitsFor == "" {
		return "repairing missing shards: checking that all are present and intact"
	}
	why := map[string]string{
		status.MoveRepair:   "repairing missing shards",
		status.MoveRemove:   fmt.Sprintf("removing %s", m.Who),
		status.MoveReencode: "rewriting data for the current drives",
		status.MoveEven:     "balancing drives",
	}[m.Kind]
	text := fmt.Sprintf("%s: %s left", cmp.Or(why, m.Kind), status.Bytes(m.Left))
	switch {
	case m.WaitsFor != "":
		return fmt.Sprintf("%s; waiting: %s", text, m.WaitsFor)
	case m.Seconds > 0:
		return fmt.Sprintf("%s, %s/s, about %s left", text, status.Bytes(int64(m.Rate)),
			status.Span(time.Duration(m.Seconds*float64(time.Second))))
	}
	return fmt.Sprintf("%s; time left unknown", text)
}

// planMark describes whether a class meets its target.
func planMark(p *status.Plan) string {
	switch {
	case p.Met:
		return "target met"
	case p.Why != "":
		return fmt.Sprintf("these drives cannot give its target, %s", p.Target)
	case p.ReencodeObjects > 0:
		return "BELOW TARGET: " + reencoded(p.ReencodeObjects, p.ReencodeBytes)
	}
	return "BELOW TARGET: counting the data that must be rewritten for the current drives"
}

// reencoded describes the data that is not rewritten yet.
func reencoded(objects, bytes int64) string {
	return fmt.Sprintf("%s or parts of them (%s) still to be rewritten for the current drives", status.Plural(int(objects), "object"),
		status.Bytes(bytes))
}
