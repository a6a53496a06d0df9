package tier

import (
	"slices"
	"strings"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
)

// Assignment is a list of media, as far as it concerns repositories.
type Assignment struct {
	Out []storage.StorageClass // belong in the repository at To
	To  repository.Location
	// Home belong on the drives. A medium without a class is not enough for that, because the way back can be expensive.
	Home  []storage.StorageClass
	Media string // the rest of the list, for overview.ParseAssignment
}

// ParseAssignment parses a list such as "GLACIER=cloud/acme-cold" or "GLACIER=hdd,STANDARD=ssd". Error: InvalidArgument.
func ParseAssignment(text string) (a Assignment, err error) {
	bad := func(format string, args ...any) (Assignment, error) {
		return Assignment{}, errs.Newf(errs.InvalidArgument, "media", "", format, args...)
	}
	var media []string
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		name, value, named := strings.Cut(word, "=")
		class := storage.StorageClass(strings.ToUpper(name))
		if !strings.Contains(word, "/") {
			if named && CanBeRemote(class) {
				a.Home = append(a.Home, class)
			}
			// A class without a medium of its own has no other way back.
			if !CanBeRemote(class) || placement.SameTarget(class) == class || !strings.EqualFold(value, status.AnyMedium) {
				media = append(media, word)
			}
			continue
		}
		if !named || !CanBeRemote(class) {
			return bad("%.60q assigns no class that can be in a bucket elsewhere: use STANDARD_IA, ONEZONE_IA, GLACIER_IR, GLACIER or "+
				"DEEP_ARCHIVE, as in GLACIER=SITE/BUCKET", word)
		}
		to, err := repository.ParseLocation(value)
		if err != nil {
			return Assignment{}, err
		}
		if len(a.Out) > 0 && to != a.To {
			return bad("each bucket has its own passphrase: assign %s and %s in separate commands", a.To, to)
		}
		a.Out, a.To = append(a.Out, class), to
	}
	if len(a.Out) > 0 && len(a.Home)+len(media) > 0 {
		return bad("a bucket and drives cannot be assigned together: use separate commands")
	}
	slices.Sort(a.Out)
	a.Out, a.Media = slices.Compact(a.Out), strings.Join(media, ",")
	return a, nil
}

// ParseClasses returns classes that can be in a tier, in ascending order. Error: InvalidArgument.
func ParseClasses(names []string) (classes []storage.StorageClass, err error) {
	for _, name := range names {
		class := storage.StorageClass(strings.ToUpper(name))
		if !CanBeRemote(class) {
			return nil, errs.Newf(errs.InvalidArgument, "", "", "%.60q is no class that can be in a bucket elsewhere: "+
				"use STANDARD_IA, ONEZONE_IA, GLACIER_IR, GLACIER or DEEP_ARCHIVE", name)
		}
		classes = append(classes, class)
	}
	slices.Sort(classes)
	return slices.Compact(classes), nil
}

// Changes returns the classes that get another place, with their present attachments. Those on the drives have nil.
func (a *Assignment) Changes(all []*offsite.Attachment) map[storage.StorageClass]*offsite.Attachment {
	changes := map[storage.StorageClass]*offsite.Attachment{}
	for _, class := range slices.Concat(a.Out, a.Home) {
		switch now := AttachmentOf(all, class); {
		case len(a.Out) == 0 && now == nil, now != nil && now.Location == a.To:
		default:
			changes[class] = now
		}
	}
	return changes
}

// Apply changes the attachments. If a.Out is not empty, one of them must be at a.To.
func (a *Assignment) Apply(all []*offsite.Attachment) {
	named := slices.Concat(a.Out, a.Home)
	for _, at := range all {
		at.Classes = slices.DeleteFunc(at.Classes, func(class storage.StorageClass) bool { return slices.Contains(named, class) })
		if at.Location == a.To {
			at.Classes = append(at.Classes, a.Out...)
			slices.Sort(at.Classes)
		}
	}
}

// CheckBackup returns InvalidArgument if the backup would have to leave out one class in a.To, and copy another.
func (a *Assignment) CheckBackup(all []*offsite.Attachment) error {
	backup, next := offsite.BackupOf(all), &offsite.Attachment{Location: a.To, Classes: a.Out}
	if backup == nil || backup.Location == a.To {
		return nil
	}
	for _, at := range all {
		if at.Location == a.To {
			next.Classes = slices.Concat(at.Classes, a.Out)
		}
	}
	_, err := backup.Backup.LeavesOut(next)
	return err
}

// AttachmentOf returns the attachment in which a class belongs, or nil.
func AttachmentOf(all []*offsite.Attachment, class storage.StorageClass) *offsite.Attachment {
	if i := slices.IndexFunc(all, func(a *offsite.Attachment) bool { return slices.Contains(a.Classes, class) }); i >= 0 {
		return all[i]
	}
	return nil
}
