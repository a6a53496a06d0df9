package kms

import (
	"context"
	"time"
)

const exportedKey = "kms/exported"

// exportedRow stores the time of the last export of all keys.
type exportedRow struct {
	At      time.Time `json:"at"`
	Secrets []string  `json:"secrets,omitempty"` // see LastExport
}

// NoteExport records that all keys were exported. at is a time before the call of Export. secrets: see LastExport.
func (s *Service) NoteExport(ctx context.Context, at time.Time, secrets []string) error {
	return s.change(ctx, func(t *tx) error { return t.put(exportedKey, &exportedRow{at.UTC().Truncate(time.Second), secrets}) })
}

// LastExport describes the last export of all keys.
type LastExport struct {
	At      time.Time // zero: there was none
	Secrets []string  // fingerprints of the seal keys and other secrets that were exported with the master keys
	Unsaved []string  // IDs of master keys that changed since then, except those in an external key service
}

// LastExport returns the record of NoteExport.
func (s *Service) LastExport(ctx context.Context) (out LastExport, err error) {
	err = s.view(ctx, func(t *tx) error {
		row, err := get[exportedRow](t, exportedKey)
		if row != nil {
			out.At, out.Secrets = row.At, row.Secrets
		}
		return err
	})
	if err != nil {
		return out, err
	}
	err = s.eachMaster(ctx, func(id string, row *masterRow) error {
		if n := len(row.Versions); n > 0 && !row.Versions[n-1].Made.Before(out.At) {
			out.Unsaved = append(out.Unsaved, id)
		}
		return nil
	})
	return out, err
}
