package conditions

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"cairn/server/status"
)

func isFull(d *status.Drive) bool { return d.BelowReserve && !d.Unknown }

// drivesFull finds the drives that accept no more data. A full store or zone explains them.
func drivesFull(v *View) []found {
	zones := zonesFull(v)
	return ofDrives(isFull, func(d *status.Drive, f *found) {
		f.cause = fullZoneOf(zones, d)
		f.text = "It accepts no more data. " + holderAdvice(v.Status, []*status.Drive{d}, f, "Add drives, or delete objects")
	})(v)
}

// dataDirsFull finds the data directories without space. The warning of a full drive on the same disk covers that.
func dataDirsFull(v *View) []found {
	const name = "data-directory-full"
	all := reported(name)(v)
	for _, t := range v.Status.Troubles {
		i := slices.IndexFunc(all, func(f found) bool { return t.Name == name && f.subject == t.Node })
		if i >= 0 && slices.ContainsFunc(v.Status.Drives, func(d status.Drive) bool { return d.ID == t.Drive && isFull(&d) }) {
			all[i].alarmOnly = true
		}
	}
	return all
}

// fullZoneOf returns the ID of the full store or zone that has a drive, or "".
func fullZoneOf(zones []found, d *status.Drive) string {
	if i := slices.IndexFunc(zones, func(z found) bool { return z.subject == "" || z.subject == d.Zone }); i >= 0 {
		return strings.TrimSuffix("zone-full:"+zones[i].subject, ":")
	}
	return ""
}

// fullCause returns the ID of the condition whose warning covers a full drive.
func fullCause(v *View, d *status.Drive) string {
	return cmp.Or(fullZoneOf(zonesFull(v), d), "drive-full:"+drivePlace(d))
}

// zonesFull finds a full store, or the zones in which all drives are full.
func zonesFull(v *View) (all []found) {
	s, room, zones := v.Status, map[string]bool{}, []string(nil)
	var full []*status.Drive
	for i := range s.Drives {
		d := &s.Drives[i]
		if d.State == "active" && isFull(d) {
			full = append(full, d)
		}
		if d.State == "active" && d.HoldsShards() {
			if _, known := room[d.Zone]; !known {
				zones = append(zones, d.Zone)
			}
			room[d.Zone] = room[d.Zone] || !d.BelowReserve
		}
	}
	for _, z := range zones {
		if !room[z] {
			f := found{subject: z}
			there := slices.DeleteFunc(slices.Clone(full), func(d *status.Drive) bool { return d.Zone != z })
			f.text = holderAdvice(s, there, &f, "Add drives there, or delete objects")
			all = append(all, f)
		}
	}
	space, everywhere := cmp.Or(s.Space, &status.Space{}), len(all) > 0 && len(all) == len(zones)
	if !everywhere && !space.Full {
		return all
	}
	store := found{title: "The store is full"}
	usual := cmp.Or(strings.TrimSuffix(space.Advice, "."), "Delete objects, or add drives")
	store.text = "Uploads fail with 507. " + holderAdvice(s, full, &store, usual)
	if slices.ContainsFunc(full, func(d *status.Drive) bool { return d.LacksMetadataCopy }) {
		store.text = "Part of the metadata has no room for its second copy, so a bad sector could stop the store. " + store.text
	}
	if everywhere {
		return []found{store}
	}
	if s.Media.FullForSomeClasses() {
		store.title = "The store has no space for STANDARD"
	}
	for i := range all {
		all[i].cause = "zone-full"
	}
	return append([]found{store}, all...)
}

// holderAdvice names what holds the space of full drives, and how to free it. If that is current objects, it returns the
// usual advice.
func holderAdvice(s *status.Status, full []*status.Drive, f *found, usual string) string {
	for _, d := range full {
		disk := "the disk of drive " + drivePlace(d)
		if f.subject == drivePlace(d) {
			disk = "its disk"
		}
		if d.AtQuota { // its figures do not show who uses the disk
			usual = sentence(disk) + " has free space, but a quota or pool limits it. Raise the quota, or delete objects"
		} else if bytes := otherBytes(s, d); bytes > 0 {
			return fmt.Sprintf("Files that are not cairn's take about %s on %s. Delete them, or add drives", status.Bytes(bytes), disk)
		}
	}
	h := s.Usage.Holder
	if h == nil {
		return usual
	}
	switch h.Kind {
	case status.HeldByHistory:
		f.steps = []status.Step{{"bucket", "purge", h.Bucket, "--all"}}
		return fmt.Sprintf("History takes %s in bucket %s, so deletes free no space there. Add drives, or give up that history: %s",
			status.Bytes(h.Bytes), h.Bucket, quoted(f.steps[0]))
	case status.HeldByUploads:
		return fmt.Sprintf("Unfinished uploads take %s in bucket %s. End them with 'aws s3api abort-multipart-upload' or a lifecycle rule, "+
			"or add drives", status.Bytes(h.Bytes), h.Bucket)
	}
	size := "take " + status.Bytes(h.Bytes)
	if h.Estimated {
		size = fmt.Sprintf("(%d) remain", h.Count)
	}
	return fmt.Sprintf("Old versions %s in bucket %s, where deletes free no space. Remove them with 'aws s3api delete-object --version-id' "+
		"or a lifecycle rule, or add drives", size, h.Bucket)
}

// otherBytes returns how much of a drive's file system other programs use, if that is clearly more than cairn does.
// cairn measures only its shards and metadata, so a small difference proves nothing.
func otherBytes(s *status.Status, d *status.Drive) int64 {
	var own int64
	for i := range s.Drives {
		if o := &s.Drives[i]; o == d || (o.Node == d.Node && d.FileSystem != "" && o.FileSystem == d.FileSystem) {
			own += o.BytesLive + o.BytesDead + o.BytesMetadata
		}
	}
	other := d.BytesTotal - d.BytesFree - own
	if (own == 0 && s.Usage.Objects > 0) || !d.HoldsShards() || d.BytesTotal-d.BytesFree < 2*own || other < d.BytesTotal/4 {
		return 0
	}
	return other
}
