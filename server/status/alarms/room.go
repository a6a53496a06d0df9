package alarms

import (
	"encoding/json"
	"slices"
	"unicode/utf8"

	"cairn/server/status"
)

// forget removes alarms and the notes about them.
func (s *state) forget(which func(*status.Alarm) bool) {
	s.Alarms = slices.DeleteFunc(s.Alarms, func(v status.Alarm) bool {
		if !which(&v) {
			return false
		}
		delete(s.Reminded, v.ID)
		delete(s.Over, v.ID)
		return true
	})
}

// makeRoom reports whether another alarm fits into the document, in which the existing alarms use used bytes, and
// returns the new total. To make space, it removes ended alarms, oldest first. Warnings leave a tenth of the space to
// critical alarms.
func (s *state) makeRoom(v *status.Alarm, used int) (int, bool) {
	count, size, more := alarmsMax, stateBytesMax, s.bytes(v)
	if v.Severity != status.Critical {
		count, size = count*9/10, size*9/10
	}
	for len(s.Alarms) >= count || used+more > size {
		oldest := -1
		for i := range s.Alarms {
			if at := s.Alarms[i].Ended; at != nil && (oldest < 0 || at.Before(*s.Alarms[oldest].Ended)) {
				oldest = i
			}
		}
		if oldest < 0 {
			return used, false
		}
		used -= s.bytes(&s.Alarms[oldest])
		id := s.Alarms[oldest].ID
		s.forget(func(old *status.Alarm) bool { return old.ID == id })
	}
	return used + more, true
}

// size returns the size of all alarms in the document.
func (s *state) size() (n int) {
	for i := range s.Alarms {
		n += s.bytes(&s.Alarms[i])
	}
	return n
}

// bytes returns the maximum size of an alarm in the document, which it reaches when all targets have been notified of
// its start and its end.
func (s *state) bytes(v *status.Alarm) int {
	text, err := json.Marshal(v)
	if err != nil { // texts, numbers and times can always be encoded as JSON
		panic(err)
	}
	n := len(text) + 2*(len(v.ID)+64)
	for _, name := range s.Targets {
		n += 2 * (len(name) + 3)
	}
	return n
}

// clip limits the length of a text, because some texts come from errors.
func clip(text string) string {
	if len(text) <= textMax {
		return text
	}
	n := textMax
	for !utf8.RuneStart(text[n]) {
		n--
	}
	return text[:n]
}
