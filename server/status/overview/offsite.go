package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// Unfound is the data that a store was restored without. Counters take it for data in a bucket elsewhere.
type Unfound struct {
	Bytes int64
	Doubt string // why it may still be found, or ""
}

// AddOffsite adds the age of the backup, and says which data depends on a provider. s must have its protection and usage.
func AddOffsite(buckets []status.OffsiteBucket, unfound Unfound, now time.Time, s *status.Status) {
	s.Offsite, s.Backup = buckets, backupOf(buckets, now)
	var notes, sources []string
	providers := map[string]string{} // by class
	for _, b := range buckets {
		for _, class := range b.Classes {
			providers[class] = b.Location
		}
		for _, backup := range b.NeededBy {
			s.Backup.Text += " " + describeNeed(buckets, backup, b.Location)
		}
		if len(b.Classes) > 0 {
			notes = append(notes, fmt.Sprintf("The data of %s depends on the provider of %s.", strings.Join(b.Classes, ", "), b.Location))
		} else if b.OnlyBytes > 0 {
			sources = append(sources, b.Location)
		}
	}
	for i := range s.Plans {
		s.Plans[i].Offsite = providers[s.Plans[i].Class]
	}
	var returning int64
	for _, c := range s.Usage.Classes {
		if providers[c.Class] == "" {
			returning += c.OffsiteBytes
		}
	}
	from := "a bucket elsewhere"
	if len(sources) > 0 {
		from = strings.Join(sources, " and ")
	}
	absent := min(unfound.Bytes, returning)
	if absent > 0 && unfound.Doubt != "" {
		notes = append(notes, fmt.Sprintf("The store was restored without some data (%s). %s.", status.Bytes(absent), unfound.Doubt))
	} else if absent > 0 {
		notes = append(notes, fmt.Sprintf("No bucket has the data that the store was restored without (%s): 'cairn verify' lists the objects.",
			status.Bytes(absent)))
	}
	if returning -= absent; returning > 0 {
		notes = append(notes, fmt.Sprintf("Some data (%s) still comes from %s, and depends on its provider.", status.Bytes(returning), from))
	}
	s.Protection.Text = strings.Join(slices.Insert(notes, 0, s.Protection.Text), " ")
}

// describeNeed says that the rounds of a backup need a bucket that the store has left. Only those of a running backup expire.
func describeNeed(buckets []status.OffsiteBucket, backup, needed string) string {
	if slices.ContainsFunc(buckets, func(b status.OffsiteBucket) bool { return b.Location == backup && b.Schedule != nil }) {
		return fmt.Sprintf("Rounds in %s still need %s.", backup, needed)
	}
	return fmt.Sprintf("Rounds in %s need %s for as long as you keep them.", backup, needed)
}

// backupOf describes the running backup, or otherwise the one that was stopped last.
func backupOf(buckets []status.OffsiteBucket, now time.Time) *status.Backup {
	var b *status.OffsiteBucket
	for i := range buckets {
		other := &buckets[i]
		if other.Schedule != nil {
			b = other
			break
		}
		if other.Backup != nil && (b == nil || other.Backup.Began.After(b.Backup.Began)) {
			b = other
		}
	}
	switch {
	case b == nil:
		return &status.Backup{Text: "There is no backup elsewhere: see 'cairn backup start --help'."}
	case b.Backup == nil && b.Running != nil:
		return &status.Backup{Text: fmt.Sprintf("The first backup to %s is running: %s.", b.Location, b.Running)}
	case b.Backup == nil:
		return &status.Backup{Text: fmt.Sprintf("There is no backup in %s yet.", b.Location)}
	case b.LostRound != nil && b.LostRound.Name == b.Backup.Name:
		return &status.Backup{Text: fmt.Sprintf("Files of the last backup in %s are missing at the provider.", b.Location)}
	}
	age := now.Sub(b.Backup.Began).Abs() // a round from a clock that was ahead must not look new
	text := fmt.Sprintf("The last backup in %s is %s old", b.Location, roughAge(age))
	if gaps := b.Backup.Gaps(); gaps != "" {
		text += ", and lacks " + gaps
	}
	if b.Backup.Fuller != nil {
		text += "; it has less than half the data of an earlier round"
	}
	if b.LostRound != nil {
		text += "; files of earlier rounds are missing at the provider"
	}
	switch {
	case b.Schedule == nil:
		text += "; backups are stopped"
	case b.Running != nil:
		text += fmt.Sprintf("; the next one is running: %s", b.Running)
	case b.Held:
		text += "; the next one waits for a confirmation"
	}
	if b.Schedule != nil && b.Policy.Exposure != "" {
		text += ". The store's key for that bucket could destroy the backup, because " + b.Policy.Exposure
	}
	return &status.Backup{Text: text + ".", AgeSeconds: new(age.Seconds())}
}

// roughAge omits seconds, so that the console does not draw its page again with each status.
func roughAge(age time.Duration) string {
	switch {
	case age < time.Minute:
		return "less than a minute"
	case age < time.Hour:
		return status.Plural(int(age/time.Minute), "minute")
	}
	return status.Span(age)
}
