package importer

import (
	"context"
	"time"

	"cairn/s3api/objects/rows"
)

// consentKey is the row that lets the write-back send. Imports from before 0.7.0 lack it, and so wait for the
// operator, too.
const consentKey = rowPrefix + "consent"

// consentRow records that the operator has chosen to change the old store.
type consentRow struct {
	At time.Time `json:"at"`
}

// DefersWriteBack reports whether new writes must stay in their queues, so that the old store remains unchanged.
func (s *Service) DefersWriteBack(ctx context.Context) (bool, error) {
	consent, err := getRow[consentRow](ctx, s, consentKey)
	return consent == nil, err
}

// allowWriteBack records the consent, if the job has a write-back and its clients have switched.
func (s *Service) allowWriteBack(ctx context.Context) error {
	return rows.Change(ctx, s.cfg.Meta, "import", func(t *rows.Tx) error {
		j, err := rows.GetOrNew[job](t, jobKey)
		if err != nil || !j.WriteBack || !j.Switched {
			return err
		}
		return t.Put(consentKey, &consentRow{At: s.cfg.Now().UTC().Truncate(time.Second)})
	})
}

// deferWriteBack withdraws the consent.
func (s *Service) deferWriteBack(ctx context.Context) error {
	return rows.Change(ctx, s.cfg.Meta, "import", func(t *rows.Tx) error { return t.Remove(consentKey) })
}
