package harness

import (
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/server/core"
	"cairn/storage/topology"
)

// OldStore makes a new store record a format before topology.FormatOldest, and keeps its conversion from taking effect
// until Upgrade. Only that number is old: the rows and files are those of this release.
type OldStore struct {
	Format topology.Format

	mu       sync.Mutex
	upgraded bool
	ignored  map[string]bool // by command ID, so that all replicas and replays agree
}

// Upgrade lets later conversions take effect.
func (o *OldStore) Upgrade() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.upgraded = true
}

// Tune is an Options.Tune for all nodes of the store.
func (o *OldStore) Tune(t *core.Tuning) {
	t.Controller.Format = o.Format
	newMachine := t.Raft.NewStateMachine
	t.Raft.NewStateMachine = func(g topology.GroupID) multiraft.StateMachine {
		if g == topology.SystemGroup {
			return oldSystem{sysstate.New(), o}
		}
		return newMachine(g)
	}
}

func (o *OldStore) ignores(commandID []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ignored == nil {
		o.ignored = map[string]bool{}
	}
	if _, decided := o.ignored[string(commandID)]; !decided {
		o.ignored[string(commandID)] = !o.upgraded
	}
	return o.ignored[string(commandID)]
}

// oldSystem is the state machine of an OldStore's system group.
type oldSystem struct {
	*sysstate.Machine
	store *OldStore
}

// Apply implements multiraft.StateMachine.
func (s oldSystem) Apply(b *pebble.Batch, entries []topology.Entry) ([][]byte, error) {
	entries = slices.Clone(entries)
	for i, entry := range entries {
		var command metapb.SysCommand
		if command.UnmarshalVT(entry.Data) != nil || command.GetRaiseFormat() == nil || !s.store.ignores(command.Id) {
			continue
		}
		command.GetRaiseFormat().Format = uint32(s.store.Format)
		data, err := command.MarshalVT()
		if err != nil {
			return nil, err
		}
		entries[i].Data = data
	}
	return s.Machine.Apply(b, entries)
}
