package status

import "time"

// Generation is the metadata of a store since a recovery or restore, or since its beginning.
type Generation struct {
	ID         string            `json:"id"`
	Began      *time.Time        `json:"began,omitempty"`
	Superseded bool              `json:"superseded,omitempty"` // a later one exists
	Drives     []GenerationDrive `json:"drives"`
	Rejoin     []string          `json:"rejoin,omitempty"` // nodes and drives with changes that the latest generation lacks
}

// GenerationDrive is what a drive has of a generation.
type GenerationDrive struct {
	Name    string     `json:"name"`
	Groups  int        `json:"groups"`            // of which it has a replica
	Changed *time.Time `json:"changed,omitempty"` // last
}
