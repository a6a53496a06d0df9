package checker

import (
	"encoding/json"
	"maps"
	"sync/atomic"

	"cairn/storage"
	"cairn/storage/base/syncx"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// DamageRecordBytesMax limits the file of a DamageRecord, which has at most one ID for each drive of a node.
const DamageRecordBytesMax = 1 << 20

// DamageRecord keeps across restarts on which drives of this node the scrub has found damaged metadata.
type DamageRecord struct {
	file    repair.Progress
	drives  atomic.Pointer[map[string]bool] // by ID
	saving  syncx.KeyedMutex[struct{}]      // held while drives is replaced
	checked atomic.Pointer[filesCheck]      // not kept across restarts
}

// LoadDamageRecord reads a record. One that cannot be read is empty, and the first regular scrub finds the damage.
func LoadDamageRecord(file repair.Progress) *DamageRecord {
	r, drives := &DamageRecord{file: file}, map[string]bool{}
	if b, err := file.Load(); err == nil {
		_ = json.Unmarshal(b, &drives)
	}
	r.drives.Store(&drives)
	return r
}

// unconfirmedDamage returns the open drives with recorded damage that were not scrubbed since they were opened.
func (n *Node) unconfirmedDamage() (drives []storage.DriveID) {
	recorded := *n.Recorded.drives.Load()
	for id, scrubbed := range n.Groups.Scrubbed() {
		if !scrubbed && recorded[id.String()] {
			drives = append(drives, id)
		}
	}
	return drives
}

// recordDamage saves the results of the latest scrubs. The damaged stores of the drives in replaced were discarded.
func (n *Node) recordDamage(replaced []storage.DriveID) error {
	defer n.Recorded.saving.Lock(struct{}{})()
	before, drives := *n.Recorded.drives.Load(), map[string]bool{}
	maps.Copy(drives, before)
	scrubbed := n.Groups.Scrubbed()
	for id, d := range n.Controller.Topology().Drives {
		if scrubbed[id] || d.State == topology.DriveRemoved {
			delete(drives, id.String())
		}
	}
	for _, d := range n.Groups.Damaged() {
		drives[d.Drive.String()] = true
	}
	for _, id := range replaced {
		delete(drives, id.String())
	}
	if maps.Equal(drives, before) {
		return nil
	}
	b, err := json.Marshal(drives)
	if err == nil {
		err = n.Recorded.file.Save(b)
	}
	if err == nil {
		n.Recorded.drives.Store(&drives)
	}
	return err
}
