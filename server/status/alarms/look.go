package alarms

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// look performs one round. It finds the current problems, updates the alarms, and sends notifications.
func (a *Alarms) look(ctx context.Context) error {
	st, err := a.cfg.Status(ctx)
	if err != nil {
		return err
	}
	now := a.cfg.Now().UTC()
	if now.Sub(a.looked) >= eventsEvery {
		if ev, err := a.cfg.Events(ctx); err == nil {
			a.events = ev
		}
		a.looked = now
	}
	s, generation, err := a.load(ctx)
	if err != nil {
		return err
	}
	if a.times != nil { // they may be newer than the saved ones
		s.times = *a.times
	}
	seen := conditions.Of(conditions.View{Status: &st, Events: &a.events, CapacityDays: s.roomDays(), Now: now})
	changed := a.merge(s, seen, st.Unsure == "", now)
	a.times = &times{s.Pending, s.Gone}
	if a.tell(ctx, s, st.StoreID, now) {
		changed = true
	}
	if !changed && !a.unsaved() {
		return nil
	}
	err = a.save(ctx, s, generation)
	if errs.Is(err, errs.Conflict) { // a user changed an alarm in the meantime: the next round has the same result
		a.times = nil
		return nil
	}
	if err != nil { // otherwise, targets would get the same notification repeatedly
		a.keep(s, generation)
	}
	return err
}

// merge updates the alarms with the conditions seen now, and reports whether that changed them. If sure is set, alarms
// whose conditions are absent can end.
func (a *Alarms) merge(s *state, seen []status.Condition, sure bool, now time.Time) (changed bool) {
	there, used, rows := map[string]bool{}, -1, conditions.ByName()
	for i := range seen {
		c := &seen[i]
		id := c.ID()
		if c.Severity == status.Notice {
			continue
		}
		there[id] = true
		gone, was := s.Gone[id]
		changed = forget(s.Gone, id) || changed
		since, isChange := now, rows[c.Name].OfChanges && c.Since != nil
		if isChange {
			since = c.Since.UTC()
		}
		known := s.find(id)
		isSuperseded := known != nil && isChange && since.After(known.Since)
		if known != nil && !isSuperseded {
			changed = a.update(s, known, c, now) || changed
			continue
		}
		if conditions.IsEcho(c, seen) {
			continue
		}
		first, pending := s.Pending[id]
		if pending && was && gone.After(first) && !gone.After(now) { // the time without the condition does not count: two restarts are not one long failure
			first = first.Add(now.Sub(gone))
			s.Pending[id] = first
		}
		if !pending || first.After(now) { // the clock was ahead
			first = now
		}
		if c.Since != nil && c.Since.Before(first) {
			first = c.Since.UTC()
		}
		if now.Sub(first) < rows[c.Name].After {
			if !pending && len(s.Pending) < alarmsMax {
				s.Pending, changed = put(s.Pending, id, first), true
			}
			continue
		}
		changed = forget(s.Pending, id) || changed
		v := status.Alarm{ID: id, Severity: c.Severity, Title: clip(c.Title), Text: clip(c.Text), Since: since}
		if used < 0 {
			used = s.size()
		}
		var fits bool
		if used, fits = s.makeRoom(&v, used); !fits {
			continue
		}
		s.forget(func(old *status.Alarm) bool { return old.ID == v.ID }) // an earlier alarm that has ended or is superseded
		s.Alarms = append(s.Alarms, v)
		changed = true
	}
	for _, v := range s.Alarms {
		name, _, _ := strings.Cut(v.ID, ":")
		if !v.Since.After(now) && now.Sub(v.Since) < rows[name].Lasts {
			there[v.ID] = true
		}
	}
	if sure {
		changed = s.end(there, now) || changed
	}
	n := len(s.Alarms)
	s.forget(func(v *status.Alarm) bool { return v.Ended != nil && a.cfg.Time().Reached(v.Ended.Add(forgetAfter)) })
	return changed || len(s.Alarms) < n
}

// end ends alarms whose conditions have been absent for calmAfter. The document contains when that began, so that
// another leader can continue.
func (s *state) end(there map[string]bool, now time.Time) (changed bool) {
	gone := func(id string) bool {
		at, known := s.Gone[id]
		if !known || at.After(now) {
			s.Gone, changed = put(s.Gone, id, now), true
			return false
		}
		if now.Sub(at) < calmAfter {
			return false
		}
		changed = forget(s.Gone, id) || changed
		return true
	}
	for i := range s.Alarms {
		if v := &s.Alarms[i]; v.Ended == nil && !there[v.ID] && gone(v.ID) {
			v.Ended = &now
		}
	}
	for id := range s.Pending {
		if !there[id] && gone(id) {
			delete(s.Pending, id)
		}
	}
	return changed
}

// update updates an alarm with its current condition. If the alarm has become critical, targets are notified again.
// Numbers in texts change constantly, so a text that changes is saved only occasionally.
func (a *Alarms) update(s *state, known *status.Alarm, c *status.Condition, now time.Time) bool {
	title, text := clip(c.Title), clip(c.Text)
	if known.Severity == c.Severity && known.Title == title && (known.Text == text || now.Sub(a.wrote[known.ID]) < textEvery) {
		return false
	}
	if c.Severity == status.Critical && known.Severity != c.Severity {
		known.Notified = nil
		delete(s.Reminded, known.ID)
	}
	a.wrote[known.ID] = now
	known.Title, known.Text, known.Severity = title, text, c.Severity
	return true
}

func put(m map[string]time.Time, id string, at time.Time) map[string]time.Time {
	if m == nil {
		m = map[string]time.Time{}
	}
	m[id] = at
	return m
}

func forget(m map[string]time.Time, id string) bool {
	_, there := m[id]
	delete(m, id)
	return there
}

// Message is a notification, which targets receive as JSON.
type Message struct {
	Service  string    `json:"Service"` // cairn
	Event    string    `json:"Event"`   // cairn:Alarm
	State    string    `json:"State"`   // ALARM or OK
	ID       string    `json:"Id"`
	Severity string    `json:"Severity"`
	Title    string    `json:"Title"`
	Text     string    `json:"Text"`
	Since    time.Time `json:"Since"`
	Time     time.Time `json:"Time"`
	Store    string    `json:"Store"`
}

// due is a message that a target must receive.
type due struct {
	alarm status.Alarm
	over  bool
}

// tellWait is how long a round waits for targets. A later round handles the result of a slower one, because a mail
// server may take minutes.
const tellWait = 10 * time.Second

// result is the result of notifying a target.
type result struct {
	taken []due
	at    time.Time
	err   error
}

// failure is why a target could not be notified, and when it is tried again.
type failure struct {
	err  error
	next time.Time
}

// tell sends targets the messages that they have not received yet, and reports whether any target accepted one. A
// failing or slow target does not delay the others.
func (a *Alarms) tell(ctx context.Context, s *state, store string, now time.Time) (told bool) {
	if a.telling == nil {
		a.telling = map[string]chan result{}
	}
	for _, target := range s.Targets {
		list := s.dueFor(target, now)
		if len(list) == 0 || now.Before(a.retry[target].next) || a.telling[target] != nil {
			continue
		}
		answer := make(chan result, 1)
		a.telling[target] = answer
		a.tellers.Go(func() { answer <- a.send(ctx, target, list, store, now) })
	}
	wait, cancel := context.WithTimeout(ctx, tellWait)
	defer cancel()
	for target, answer := range a.telling {
		select {
		case r := <-answer:
			delete(a.telling, target)
			delete(a.retry, target)
			if r.err != nil {
				a.retry[target] = failure{r.err, now.Add(retryAfter)}
			}
			told = s.took(target, r) || told
		case <-wait.Done():
		}
	}
	for _, target := range s.Targets {
		if f, failed := a.retry[target]; failed && len(s.dueFor(target, now)) > 0 {
			worker.Fail(ctx, f.err)
		}
	}
	return told
}

// send sends messages to a target one by one, up to the first one that fails.
func (a *Alarms) send(ctx context.Context, target string, list []due, store string, now time.Time) result {
	r := result{at: now}
	for _, d := range list {
		m := Message{Service: "cairn", Event: "cairn:Alarm", State: "ALARM", ID: d.alarm.ID, Severity: d.alarm.Severity, Title: d.alarm.Title, Text: d.alarm.Text,
			Since: d.alarm.Since, Time: now, Store: store}
		if d.over {
			m.State, m.Text = "OK", "It is resolved."
		}
		text, err := json.Marshal(m)
		if err == nil {
			err = a.cfg.Notify(ctx, target, text)
		}
		if err != nil {
			a.cfg.Logger.Warn("alarm notification failed, will retry", "target", target, "alarm", d.alarm.ID, "err", err)
			r.err = fmt.Errorf("cannot notify %s: %w", target, err)
			return r
		}
		r.taken = append(r.taken, d)
	}
	return r
}

// took records which messages a target has received, for alarms that still exist.
func (s *state) took(target string, r result) (changed bool) {
	if s.Reminded == nil {
		s.Reminded = map[string]time.Time{}
	}
	if s.Over == nil {
		s.Over = map[string][]string{}
	}
	for _, d := range r.taken {
		i := slices.IndexFunc(s.Alarms, func(v status.Alarm) bool {
			return v.ID == d.alarm.ID && v.Since.Equal(d.alarm.Since) && v.Severity == d.alarm.Severity
		})
		if i < 0 {
			continue
		}
		changed = true
		if d.over {
			s.Over[d.alarm.ID] = append(s.Over[d.alarm.ID], target)
			continue
		}
		if v := &s.Alarms[i]; !slices.Contains(v.Notified, target) {
			v.Notified = append(v.Notified, target)
		}
		s.Reminded[d.alarm.ID] = r.at
	}
	return changed
}

// dueFor returns the messages that a target has not received yet.
func (s *state) dueFor(target string, now time.Time) (list []due) {
	for i := range s.Alarms {
		v := &s.Alarms[i]
		knows := slices.Contains(v.Notified, target)
		switch {
		case v.Ended != nil:
			if knows && s.find(v.ID) == nil && !slices.Contains(s.Over[v.ID], target) {
				list = append(list, due{*v, true})
			}
		case v.SilencedUntil != nil && now.Before(*v.SilencedUntil) && v.SilencedUntil.Sub(now) <= silenceMax+aheadMax:
		case !knows, v.Acknowledged == "" && topology.Ago(s.Reminded[v.ID], now) >= remindEvery:
			list = append(list, due{*v, false})
		}
	}
	return list
}
