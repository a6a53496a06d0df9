package rpc

import (
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/topology"
)

// arrivals records when bytes last arrived from each node, on any connection. It has one entry for each node that has
// ever been connected.
type arrivals struct {
	nodes sync.Map // topology.NodeID -> *arrival
}

type arrival struct {
	epoch time.Time
	last  atomic.Int64 // ns since epoch
}

// of returns the record of a node that has just completed a greeting.
func (a *arrivals) of(node topology.NodeID) *arrival {
	v, _ := a.nodes.LoadOrStore(node, &arrival{epoch: time.Now()})
	return v.(*arrival)
}

// note records that bytes have arrived. It does nothing for nil, which stands for an unknown sender.
func (a *arrival) note() {
	if a != nil {
		a.last.Store(int64(time.Since(a.epoch)))
	}
}

// Heard reports whether anything has arrived from a node within the given time.
func (a *arrivals) Heard(node topology.NodeID, within time.Duration) bool {
	v, ok := a.nodes.Load(node)
	if !ok {
		return false
	}
	from := v.(*arrival)
	return time.Since(from.epoch)-time.Duration(from.last.Load()) < within
}
