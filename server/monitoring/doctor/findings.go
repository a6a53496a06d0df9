package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"cairn/server/status"
)

// The limits of what is usual. docs/failures/diagnosis.md lists them.
const (
	slowFactor     = 3 // compared with the median of the others
	driveRateMin   = 20 << 20
	linkRateMin    = 20 << 20
	syncMax        = 0.1   // seconds, like the following ones
	syncNoticeable = 0.005 // faster syncs are not compared
	roundTripMax   = 0.01
	clockMax       = 1.0
)

type findings []status.DoctorFinding

func (f *findings) add(severity, check, subject, format string, args ...any) {
	*f = append(*f, status.DoctorFinding{Check: check, Severity: severity, Subject: subject, Text: fmt.Sprintf(format, args...)})
}

// find returns what is unusual. Speeds depend on the load of the moment, so they are never more than a notice.
func find(nodes []status.NodeDiagnosis) []status.DoctorFinding {
	f := findings{}
	f.checkSharedDisks(nodes)
	for i := range nodes {
		n := &nodes[i]
		if n.Error != "" {
			f.add(status.Warning, "node", n.Name, "The node was not examined: %s. Check that it is running and has the same version.", n.Error)
			continue
		}
		f.checkLimits(n)
		f.checkClock(n)
		f.checkMounts(n)
		for j := range n.Drives {
			f.checkDrive(n, &n.Drives[j], nodes)
		}
		f.checkLinks(n, nodes)
	}
	slices.SortStableFunc(f, func(a, b status.DoctorFinding) int { return cmp.Compare(b.Severity, a.Severity) })
	return f
}

func (f *findings) checkLimits(n *status.NodeDiagnosis) {
	if n.FileLimit > 0 && n.FileLimit < n.FilesWanted {
		f.add(status.Notice, "open-files", n.Name, "The process may open only %d files. Raise the limit to %d (LimitNOFILE= or --ulimit nofile=).", n.FileLimit, n.FilesWanted)
	}
	if n.MemoryBytes > 0 && n.MemoryBytes < n.BufferBytes {
		f.add(status.Warning, "memory", n.Name,
			"The flags allow a heavy load to take %s, but the process has only %s. "+
				"Add memory, or lower --buffer-bytes, --cache-bytes and --max-requests.",
			status.Bytes(n.BufferBytes), status.Bytes(n.MemoryBytes))
	}
}

// checkClock names a node whose clock differs from those of most other nodes.
func (f *findings) checkClock(n *status.NodeDiagnosis) {
	var offsets []float64
	compared := 0
	for _, l := range n.Links {
		if l.Error == "" {
			compared++
		}
		if offset := math.Abs(l.ClockSeconds); offset > clockMax+l.RoundTripSeconds/2 {
			offsets = append(offsets, offset)
		}
	}
	if 2*len(offsets) > compared {
		f.add(status.Warning, "clock", n.Name, "The clock differs by %.1f s from those of other nodes. Synchronize all clocks with NTP.", median(offsets))
	} else if n.Clock != "" {
		f.add(status.Warning, "clock", n.Name, "The node reports that %s.", n.Clock)
	}
}

// diskOf identifies the file system of a drive among those of all nodes.
func diskOf(n *status.NodeDiagnosis, d *status.DriveDiagnosis) string {
	return cmp.Or(n.Machine, n.Name) + " " + d.Device
}

func (f *findings) checkSharedDisks(nodes []status.NodeDiagnosis) {
	drives := map[string][]string{} // by disk
	for _, n := range nodes {
		for _, d := range n.Drives {
			if disk := diskOf(&n, &d); d.Device != "" {
				drives[disk] = append(drives[disk], n.Name+":"+d.Path)
			}
		}
	}
	for _, names := range slices.SortedFunc(maps.Values(drives), slices.Compare) {
		if len(names) > 1 {
			f.add(status.Notice, "shared-disk", names[0], "The drive shares its file system with %s, so they slow each other and fail together. Give each drive its own disk.", strings.Join(names[1:], ", "))
		}
	}
}

func (f *findings) checkMounts(n *status.NodeDiagnosis) {
	drives := map[string]int{} // by device
	for _, d := range n.Drives {
		if drives[d.Device]++; drives[d.Device] == 1 {
			f.checkMount(n.Name, d.Mount)
		}
	}
	if drives[n.DataDir.Device] == 0 {
		f.checkMount(n.Name, n.DataDir)
	}
}

func (f *findings) checkMount(node string, m status.Mount) {
	subject := node + ":" + m.Path
	kind, program, _ := strings.Cut(m.Type, ".")
	if slices.Contains([]string{"mergerfs", "shfs", "mhddfs", "unionfs", "unionfs-fuse"}, program) { // shfs is Unraid's
		kind = "pool"
	}
	switch kind {
	case "pool":
		f.add(status.Warning, "file-system", subject,
			"The pool (%s) hides its disks and their free space, and may move files that are in use. Use its disks directly, one for each drive.",
			program)
	case "":
		f.add(status.Notice, "file-system", subject, "The system does not report its mounts. Check the mount options yourself.")
	case "tmpfs", "ramfs":
		f.add(status.Warning, "file-system", subject, "A reboot deletes all data on %s. Use a disk.", kind)
	case "overlay":
		f.add(status.Warning, "file-system", subject, "Data on an overlay file system is deleted with its container. Use a volume.")
	case "vfat", "exfat", "msdos", "ext2":
		f.add(status.Warning, "file-system", subject, "A power failure can damage %s, which has no journal. Use ext4 or XFS.", kind)
	case "nfs", "nfs4", "cifs", "smb3", "9p", "virtiofs", "fuse", "fuseblk":
		f.add(status.Notice, "file-system", subject, "On %s, another program decides whether a sync is durable. Check its settings, or use a local disk.", m.Type)
	}
	for _, option := range m.Options {
		switch option {
		case "ro":
			f.add(status.Warning, "mount-option", subject, "The file system is read-only. Look for disk errors in the kernel log.")
		case "nobarrier", "barrier=0", "fsync_mode=nobarrier", "volatile", "fsync=volatile":
			f.add(status.Warning, "mount-option", subject, "With the mount option %s, a power failure can lose acknowledged data. Remove the option.", option)
		case "soft", "softerr":
			f.add(status.Warning, "mount-option", subject, "With the mount option %s, a network outage can lose writes. Mount with hard.", option)
		case "sync":
			f.add(status.Notice, "mount-option", subject, "The mount option sync slows writes, and cairn syncs its data anyway. Remove the option.")
		}
	}
}

func (f *findings) checkDrive(n *status.NodeDiagnosis, d *status.DriveDiagnosis, nodes []status.NodeDiagnosis) {
	subject := n.Name + ":" + d.Path
	if d.Error != "" {
		f.add(status.Warning, "drive", subject, "The drive was not measured: %s. See 'cairn status'.", d.Error)
		return
	}
	var writes, reads []int64
	var syncs []float64
	for i := range nodes {
		for j := range nodes[i].Drives {
			if o := &nodes[i].Drives[j]; o != d && o.Label == d.Label && (d.Device == "" || diskOf(&nodes[i], o) != diskOf(n, d)) {
				writes, reads, syncs = append(writes, o.WriteRate), append(reads, o.ReadRate), append(syncs, o.SyncSeconds)
			}
		}
	}
	const advice = "If that repeats without load, check the disk and its cable."
	if slow := slowRate(d.WriteRate, driveRateMin, writes); slow != "" {
		f.add(status.Notice, "drive-speed", subject, "The drive writes %s. %s", slow, advice)
	} else if slow := slowRate(d.ReadRate, driveRateMin, reads); slow != "" {
		f.add(status.Notice, "drive-speed", subject, "The drive reads %s. %s", slow, advice)
	} else if usual := median(syncs); d.SyncSeconds > syncMax || usual > 0 && d.SyncSeconds > max(syncNoticeable, slowFactor*usual) {
		f.add(status.Notice, "drive-speed", subject, "A sync takes %.0f ms, which delays writes. %s", 1000*d.SyncSeconds, advice)
	}
}

func (f *findings) checkLinks(n *status.NodeDiagnosis, nodes []status.NodeDiagnosis) {
	var rates []int64
	for i := range nodes {
		for _, l := range nodes[i].Links {
			if l.Rate > 0 {
				rates = append(rates, l.Rate)
			}
		}
	}
	for _, l := range n.Links {
		others := slices.Clone(rates)
		if own := slices.Index(others, l.Rate); own >= 0 {
			others = slices.Delete(others, own, own+1)
		}
		if l.Fault != "" {
			f.add(status.Warning, "network", n.Name, "The network fails from %s to %s. %s.", n.Name, l.To, l.Fault)
		} else if l.Error != "" {
			f.add(status.Warning, "network", n.Name, "The link to %s was not measured: %s. Check the firewall and --cluster-advertise.", l.To, l.Error)
		} else if l.RoundTripSeconds > roundTripMax {
			f.add(status.Notice, "network-speed", n.Name, "A round trip to %s takes %.0f ms, which delays requests. Connect distant sites with replication.", l.To, 1000*l.RoundTripSeconds)
		} else if slow := slowRate(l.Rate, linkRateMin, others); slow != "" {
			f.add(status.Notice, "network-speed", n.Name, "The link to %s carries %s. Check the speed of the network cards and switches.", l.To, slow)
		}
	}
}

// slowRate describes a rate that is unusually low, and returns "" for others.
func slowRate(rate, least int64, others []int64) string {
	// Of two middle values, take the lower one: one fast outlier must not make the rest look slow.
	others = slices.DeleteFunc(slices.Sorted(slices.Values(others)), func(v int64) bool { return v == 0 })
	var usual int64
	if len(others) > 0 {
		usual = others[(len(others)-1)/2]
	}
	switch {
	case rate == 0:
	case rate < usual/slowFactor:
		return fmt.Sprintf("%s/s, while most others reach %s/s", status.Bytes(rate), status.Bytes(usual))
	case rate < least:
		return fmt.Sprintf("only %s/s", status.Bytes(rate))
	}
	return ""
}

// median ignores zeros, which were not measured.
func median(values []float64) float64 {
	values = slices.DeleteFunc(slices.Sorted(slices.Values(values)), func(v float64) bool { return v == 0 })
	if len(values) == 0 {
		return 0
	}
	return values[len(values)/2]
}
