package status

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"cairn/storage/base/errs"
)

// NameFilter reports whether the reader of a report may not see the names of objects in a bucket or, for "", in at
// least one. Its methods return copies without these names, and without the errors that can contain them. So a user who
// is denied all data can still watch the store.
type NameFilter func(bucket string) bool

// UserNames, which is no bucket, asks a NameFilter about the names of users.
const UserNames = "/users"

// HiddenName replaces a name or a text.
const HiddenName = "(hidden, because a policy denies you listings)"

func (hides NameFilter) apply(bucket string, texts ...*string) {
	for _, text := range texts {
		if *text != "" && hides(bucket) {
			*text = HiddenName
		}
	}
}

// applyToCondition filters the text of a condition or alarm, if its kind can quote an object or a user.
func (hides NameFilter) applyToCondition(id string, text *string) {
	switch name, _, _ := strings.Cut(id, ":"); name {
	case "replication-interrupted", "replication-lag", "replication-failed", "import-waiting", "bucket-restore", "archive-unreadable",
		"events", "offsite-failing", "backup-late":
		hides.apply("", text)
	case "users-partly-disabled", "file-not-applied":
		hides.apply(UserNames, text)
	}
}

// edited returns a changed copy of a list, which other requests may share.
func edited[T any](list []T, edit func(*T)) []T {
	list = slices.Clone(list)
	for i := range list {
		edit(&list[i])
	}
	return list
}

// Status filters a status.
func (hides NameFilter) Status(s Status) Status {
	s.Redundancy.Lost = edited(s.Redundancy.Lost, func(o *LostObject) { hides.apply(o.Bucket, &o.Key, &o.Why) })
	s.Redundancy.Faults, s.Replication = hides.Problems(s.Redundancy.Faults), hides.Replication(s.Replication)
	hides.apply("", &s.Redundancy.Repairing)
	s.Encrypting = hides.Encrypting(s.Encrypting)
	s.Events = hides.Events(Events{Targets: s.Events}).Targets
	s.Troubles = edited(s.Troubles, func(t *Trouble) { hides.applyToCondition(t.Name, &t.Text) })
	s.Conditions = edited(s.Conditions, func(c *Condition) {
		before := c.Text
		if hides.applyToCondition(c.Name, &c.Text); c.Text != before {
			s.Warnings = edited(s.Warnings, func(w *string) { *w = strings.ReplaceAll(*w, before, c.Text) })
		}
	})
	if s.Lifecycle != nil {
		s.Lifecycle = &hides.Lifecycle([]Lifecycle{*s.Lifecycle})[0]
	}
	s.Offsite = edited(s.Offsite, func(b *OffsiteBucket) {
		for _, failure := range []**OffsiteFailure{&b.RoundFailure, &b.MoveFailure} {
			if *failure != nil {
				*failure = new(**failure)
				hides.apply("", &(*failure).Why)
			}
		}
	})
	if s.Import != nil {
		s.Import = new(*s.Import)
		hides.apply("", &s.Import.Error)
	}
	return s
}

// Problems filters the findings of a check.
func (hides NameFilter) Problems(all []Problem) []Problem {
	return edited(all, func(p *Problem) {
		if p.Key != "" {
			hides.apply(p.Bucket, &p.Key, &p.Detail)
		}
	})
}

// Replication filters the state of replication.
func (hides NameFilter) Replication(all []Replication) []Replication {
	return edited(all, func(r *Replication) {
		hides.apply(r.Bucket, &r.Error)
		r.Failures = edited(r.Failures, func(f *ReplicationFailure) { hides.apply(r.Bucket, &f.Key, &f.Error) })
	})
}

// Events filters the progress of events.
func (hides NameFilter) Events(e Events) Events {
	filtered := func(f *FailingEvent) *FailingEvent {
		if f != nil {
			f = new(*f)
			hides.apply(f.Bucket, &f.Key, &f.Error)
		}
		return f
	}
	e.Targets = edited(e.Targets, func(l *EventLoad) { l.Oldest = filtered(l.Oldest) })
	e.Workers = edited(e.Workers, func(w *EventWorker) {
		w.Oldest = filtered(w.Oldest)
		hides.apply("", &w.Error)
	})
	return e
}

// Alarms filters alarms.
func (hides NameFilter) Alarms(all []Alarm) []Alarm {
	return edited(all, func(a *Alarm) { hides.applyToCondition(a.ID, &a.Text) })
}

// Workers filters the states of background services.
func (hides NameFilter) Workers(all []Worker) []Worker {
	return edited(all, func(w *Worker) { hides.apply("", &w.LastError) })
}

// Lifecycle filters the states of lifecycle work.
func (hides NameFilter) Lifecycle(all []Lifecycle) []Lifecycle {
	return edited(all, func(l *Lifecycle) { hides.apply("", &l.Error) })
}

// Encrypting filters the progress of encryption.
func (hides NameFilter) Encrypting(all []Encrypting) []Encrypting {
	return edited(all, func(e *Encrypting) { hides.apply(e.Bucket, &e.Why) })
}

// Refusal filters an error, or nil, that names objects with %q. Its advice stays.
func (hides NameFilter) Refusal(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || !strings.Contains(e.Detail, `"`) || !hides("") {
		return err
	}
	quoted := regexp.MustCompile(`"(\\.|[^"\\])*"`)
	return errs.New(e.Kind, e.Op, e.Subject, quoted.ReplaceAllLiteralString(e.Detail, HiddenName))
}
