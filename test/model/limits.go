package model

import (
	"fmt"
	"strconv"
	"strings"

	"cairn/server/core"
)

// Limits makes internal limits of all sites small, by their names in limitSetters. Then little data reaches second
// pages, splits and Raft snapshots.
type Limits map[string]int

const (
	listKeys  = "list-keys" // of a page of the model's own listings
	rangeRows = "range-rows"
)

func limitSetters() map[string]func(*core.Tuning, int) {
	return map[string]func(*core.Tuning, int){
		listKeys:      func(*core.Tuning, int) {},
		"page-rows":   func(t *core.Tuning, n int) { t.PageRows = n },
		"relink-held": func(t *core.Tuning, n int) { t.RelinkHeld = n },
		"raft-append": func(t *core.Tuning, n int) { t.Raft.AppendEntriesMax = n },
		// Clients get 503 beyond ProposalsMax, so the log keeps enough entries for a burst.
		"raft-log": func(t *core.Tuning, n int) {
			t.Raft.SnapshotEntries, t.Raft.TrailingLogs, t.Raft.ProposalsMax = uint64(8*n), 16, 16
		},
		// Each range costs heartbeats, so a history gets only a few.
		rangeRows: func(t *core.Tuning, n int) { t.Splits.RowsMax, t.Splits.StepRows = int64(20+n), n },
	}
}

func (l Limits) String() string {
	words := []string{"limits"}
	for _, name := range sortedKeys(l) {
		words = append(words, fmt.Sprintf("%s=%d", name, l[name]))
	}
	return strings.Join(words, " ")
}

func parseLimits(line string) (Limits, error) {
	l := Limits{}
	for _, word := range strings.Fields(line)[1:] {
		name, value, _ := strings.Cut(word, "=")
		n, err := strconv.Atoi(value)
		if err != nil || n < 1 || limitSetters()[name] == nil {
			return nil, fmt.Errorf("want NAME=N with a positive number and one of the limits %v", sortedKeys(limitSetters()))
		}
		l[name] = n
	}
	return l, nil
}
