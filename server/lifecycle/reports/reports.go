// Package reports reads the metadata to report usage, inventories and the simulated effect of lifecycle rules.
package reports

import (
	"context"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/server/status"
	"cairn/storage/topology"
)

// Reporter computes the reports of one store.
type Reporter struct {
	Meta     *metaclient.Client
	Topology func() *topology.Topology
	Drives   func(context.Context) []status.Drive // of all nodes
	Day      time.Duration                        // the length of a day for lifecycle rules
	Now      func() time.Time
}
