package topology

// This file has the causes that nodes determine about their drives and clocks. Package conditions makes the sentences.
// The values appear in JSON and travel between nodes, so they never change.

// SituationKind is why a drive is out of use.
type SituationKind string

// The situations of a drive.
const (
	SituationFailed       SituationKind = "failed"
	SituationMissing      SituationKind = "missing"
	SituationUnmounted    SituationKind = "unmounted"
	SituationReadOnly     SituationKind = "read-only"
	SituationDenied       SituationKind = "denied"
	SituationNoSpace      SituationKind = "no-space"
	SituationShortage     SituationKind = "shortage"
	SituationHung         SituationKind = "hung"
	SituationDamaged      SituationKind = "damaged"
	SituationRefused      SituationKind = "refused"
	SituationOtherCopy    SituationKind = "other-copy"
	SituationOtherFiles   SituationKind = "other-files"
	SituationOtherStore   SituationKind = "other-store"
	SituationUnconfigured SituationKind = "unconfigured"
	SituationOpening      SituationKind = "opening"
)

// Situation is why a drive is out of use. The zero value means that no kind describes it.
type Situation struct {
	Kind   SituationKind
	Reason string // a few words of the system, such as "input/output error"; may be empty
}

// Slowness is an operation for which a drive needs much longer than its peers.
type Slowness struct {
	Write        bool    `json:"write,omitempty"` // otherwise, a read
	Large        bool    `json:"large,omitempty"` // of 512 KiB; otherwise, of a few KiB
	Seconds      float64 `json:"seconds"`
	UsualSeconds float64 `json:"usual_seconds"` // of its peers
}

// ClockCause is why the clock of a node is not trusted.
type ClockCause string

// The causes of a ClockFault.
const (
	ClockOutvoted    ClockCause = "outvoted"    // most other nodes contradict it
	ClockUnconfirmed ClockCause = "unconfirmed" // it is far ahead of the store's time, and nothing has confirmed that
	ClockBehind      ClockCause = "behind"      // it is so far behind the store's time that clients are refused
)

// ClockFault is what is wrong with the clock of a node. The zero value means that nothing is.
type ClockFault struct {
	Cause   ClockCause `json:"cause"`
	AheadMS int64      `json:"ahead_ms"` // of the time that Cause compares it with; negative if it is behind
}
