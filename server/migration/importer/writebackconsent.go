package importer

import (
	"context"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/server/replication/site"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// consentKey is the row that lets the write-back send. It is no field of the job, so that it can be written in every
// format: earlier releases never read it. Their imports lack it, and so wait for the operator, too.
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
		if err := site.BarOldStore(t, false); err != nil {
			return err
		}
		return t.Put(consentKey, &consentRow{At: s.cfg.Now().UTC().Truncate(time.Second)})
	})
}

// deferWriteBack withdraws the consent.
func (s *Service) deferWriteBack(ctx context.Context) error {
	return rows.Change(ctx, s.cfg.Meta, "import", func(t *rows.Tx) error { return t.Remove(consentKey) })
}

// guardRollback keeps the previous release from sending a write-back that waits, until ctx ends or the upgrade is final.
// Every node does that, because the leader may still run the previous release.
func (s *Service) guardRollback(ctx context.Context) {
	for ok := true; ok && s.cfg.Meta.CommandVersion() < uint32(topology.Format7); ok = retry.Sleep(ctx, pulse.After(pollInterval)) {
		worker.Fail(ctx, s.barDeferredWriteBack(ctx))
	}
}

func (s *Service) barDeferredWriteBack(ctx context.Context) error {
	j, err := getRow[job](ctx, s, jobKey)
	if err != nil || j == nil || !j.WriteBack || j.Phase.Ended() {
		return err
	}
	return rows.Change(ctx, s.cfg.Meta, "import", func(t *rows.Tx) error {
		if consented, err := t.Has(consentKey); err != nil || consented {
			return err
		}
		return site.BarOldStore(t, true)
	})
}
