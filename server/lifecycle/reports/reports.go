// Package reports reads the metadata to report usage, inventories and the simulated effect of lifecycle rules.
package reports

import (
	"context"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metaclient"
	"cairn/server/recovery/offsite"
	"cairn/server/status"
)

// Nodes are all nodes of the store.
type Nodes interface {
	// AllDrives asks them for the state of their drives.
	AllDrives(ctx context.Context) []status.Drive
}

// Reporter computes the reports of one store.
type Reporter struct {
	Meta       *metaclient.Client
	Controller *controller.Controller
	Nodes      Nodes
	Offsite    *offsite.Service
	Day        time.Duration // the length of a day for lifecycle rules
	Now        func() time.Time
}
