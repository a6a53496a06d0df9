package failover

import (
	"fmt"
	"strings"

	"cairn/server/status"
)

// unlistedHold is the part of a hold that outlasts a confirmation for one site. See replicate.Hold for the fields.
type unlistedHold struct {
	RestoredMS int64 `json:"restored_ms,omitempty"`
	ReturnedMS int64 `json:"returned_ms,omitempty"`
}

// holdScope says which queues a confirmation covers. Only a sender finds out that a change is held, and it cannot while
// its destination is down. The unit is a site, so that the hold's row does not grow with the number of buckets.
type holdScope struct {
	listed   map[string]bool      // the queues of which the plan has changes
	released map[string]bool      // the sites that have such a queue without an error
	unsent   []status.Replication // all queues that have changes
}

func queueName(bucket, destination string) string { return bucket + " to " + destination }

func scopeOf(changes []status.HeldChange, queues []status.Replication) holdScope {
	scope := holdScope{listed: map[string]bool{}, released: map[string]bool{}}
	for _, c := range changes {
		scope.listed[queueName(c.Bucket, c.Destination)] = true
	}
	for _, q := range queues {
		if scope.listed[queueName(q.Bucket, q.Destination())] && q.Error == "" {
			scope.released[q.Site] = true
		}
		if !q.Drained() {
			scope.unsent = append(scope.unsent, q)
		}
	}
	return scope
}

// warnings returns sentences about the queues for which a confirmation releases less or more than the plan lists.
func (scope holdScope) warnings() (lines []string) {
	var kept, unlisted []string
	for _, q := range scope.unsent {
		switch name := queueName(q.Bucket, q.Destination()); {
		case !scope.released[q.Site]:
			kept = append(kept, name)
		case !scope.listed[name]:
			unlisted = append(unlisted, name)
		}
	}
	if len(kept) > 0 {
		lines = append(lines, fmt.Sprintf("These queues cannot be listed in full yet, so what they hold needs another confirmation when their site responds: %s.", strings.Join(kept, ", ")))
	}
	if len(unlisted) > 0 {
		lines = append(lines, fmt.Sprintf("The list may be incomplete. A confirmation also releases any deletes among the unsent changes of: %s.", strings.Join(unlisted, ", ")))
	}
	return lines
}

// confirmSites ends the holds of the released sites, and keeps those of the whole store for the other sites' changes.
func (h *holdRow) confirmSites(scope holdScope, nowMS int64) {
	if h.Unlisted == nil {
		h.Unlisted = map[string]unlistedHold{}
	}
	for _, q := range scope.unsent {
		kept := h.Unlisted[q.Site]
		if h.Restored {
			kept.RestoredMS = nowMS
		}
		kept.ReturnedMS = max(kept.ReturnedMS, h.ReturnedMS)
		h.Unlisted[q.Site] = kept
	}
	for at := range scope.released {
		delete(h.Unlisted, at)
		delete(h.ReplacedMS, at)
	}
}
