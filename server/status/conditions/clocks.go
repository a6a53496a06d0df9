package conditions

import (
	"fmt"
	"time"

	"cairn/storage/topology"
)

// clocks finds the nodes whose clocks are not trusted.
func clocks(v *View) (all []found) {
	for _, c := range v.Status.WrongClocks {
		f := found{subject: "node " + c.Node, place: nodeName(c.Node), text: c.Text}
		offset, advice := describeClock(c.Fault)
		if offset != "" {
			f.warning = fmt.Sprintf("The clock of %s is %s. %s", f.place, offset, advice)
		}
		all = append(all, f)
	}
	return all
}

// ClockText returns what is wrong with the clock of a node and what to do, or "" if nothing is wrong.
func ClockText(f topology.ClockFault) string {
	offset, advice := describeClock(f)
	if offset == "" {
		return ""
	}
	return fmt.Sprintf("its clock is %s. %s", offset, advice)
}

// describeClock returns nothing for a cause that it does not know.
func describeClock(f topology.ClockFault) (offset, advice string) {
	offset = offsetText(f.AheadMS)
	switch f.Cause {
	case topology.ClockOutvoted:
		return offset + " most other nodes", "The store uses their time meanwhile. Correct the clock with NTP"
	case topology.ClockUnconfirmed:
		return offset + " the store's time", "If it is wrong, correct it with NTP. If the store was off for so long, " +
			"the next signed request of a client confirms it"
	case topology.ClockBehind:
		return offset + " the store's time", "If it is wrong, correct it with NTP, because clients are refused. " +
			"Otherwise, the store's time runs at half pace until they agree"
	}
	return "", ""
}

// offsetText returns how far a clock is ahead or behind.
func offsetText(aheadMS int64) string {
	ms := max(aheadMS, -aheadMS)
	days := ms / (24 * time.Hour).Milliseconds()
	text := fmt.Sprintf("%d days", days)
	if days <= 2 {
		text = (time.Duration(ms) * time.Millisecond).Round(time.Second).String()
	}
	if aheadMS < 0 {
		return text + " behind"
	}
	return text + " ahead of"
}
