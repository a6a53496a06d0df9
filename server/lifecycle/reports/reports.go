// Package reports reads the metadata to report usage, inventories and the simulated effect of lifecycle rules.
package reports

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/metaclient"
	"cairn/server/status"
)

// Reporter computes the reports of one store.
type Reporter struct {
	Meta       *metaclient.Client
	Topology   func() *cluster.Topology
	ReadSystem func(context.Context, func(pebble.Reader) error) error // reads the system group on any node
	Drives     func(context.Context) []status.Drive                   // of all nodes
	Day        time.Duration                                          // the length of a day for lifecycle rules
	Now        func() time.Time
}
