package status

import "slices"

// Secret says where a secret that a start needs is kept. It contains no key, and no judgment of what may fail.
type Secret struct {
	ID   string `json:"id"`   // the same on all nodes that have this secret
	Name string `json:"name"` // a noun phrase: "your seal key abcd"
	// Nodes need the secret, and have it in their data directories unless they are in Disks.
	Nodes []string `json:"nodes"`
	// Disks has, by node, the disks below the file of an operator's seal key. "" means that they are unknown.
	Disks    map[string]string `json:"disks,omitempty"`
	Splits   []KeySplit        `json:"splits,omitempty"`   // any one of them restores it
	Exported bool              `json:"exported,omitempty"` // the latest 'cairn keys export' restores it
	Encrypts bool              `json:"encrypts,omitempty"` // objects or metadata; otherwise, only users and the start depend on it
	Metadata bool              `json:"metadata,omitempty"` // it encrypts the metadata, so all objects depend on it
}

// KeySplit is a set of shares that fit together.
type KeySplit struct {
	Name   string   `json:"name"`
	Drives []string `json:"drives"` // IDs of the drives to which a share was written
	Need   int      `json:"need"`   // number of shares that restore the secret
}

// Loses returns KeyRisk.Loses for the loss of all these secrets.
func Loses(secrets ...Secret) string {
	switch {
	case slices.ContainsFunc(secrets, func(s Secret) bool { return s.Metadata }):
		return "all objects and their metadata"
	case slices.ContainsFunc(secrets, func(s Secret) bool { return s.Encrypts }):
		return "all encrypted objects"
	}
	return "the secrets of its users and nodes"
}
