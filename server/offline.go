package server

import (
	"context"
	"errors"
	"fmt"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/drive/aside"
)

// offlineAttemptsMax limits the rounds, of about a second each, in which VerifyOffline tries to open enough drives.
const offlineAttemptsMax = 5

// VerifyOffline opens a stopped store without listeners and background workers, verifies it and closes it. It
// changes nothing except what the start of the metadata plane changes. If there is no store, it does not create one. It
// rejects the node of a cluster.
func VerifyOffline(ctx context.Context, cfg config.Config, progress func(status.Progress)) (report status.Report, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	attempts := 0
	giveUp := func(string) { // unlike a server, a command must not wait for drives forever
		if attempts++; attempts == offlineAttemptsMax {
			cancel()
		}
	}
	c, err := core.Open(ctx, cfg, core.Env{MustExist: true, Waiting: giveUp, Tune: func(t *core.Tuning) { t.Workers = false }})
	if err != nil {
		return report, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if report, err = c.Checker.Verify(ctx, false, progress); err != nil {
		return report, err
	}
	_, _, err = c.Aside.Step(ctx)
	for _, entry := range c.Aside.List() {
		if entry.Reason == string(aside.Corrupt) {
			report.Notes = append(report.Notes, fmt.Sprintf("cairn set corrupt metadata aside in %s when it opened that drive, now or earlier", entry.Path))
		}
	}
	return report, err
}

// RecoverOffline plans or carries out the recovery of a stopped single-node store; see core.RecoverStopped.
func RecoverOffline(ctx context.Context, cfg config.Config, from string, lost []string, planned bool) (status.RecoverPlan, error) {
	return core.RecoverStopped(ctx, cfg, core.Env{}, from, lost, planned)
}

// RestoreMetadata recreates the metadata of a stopped store from a backup, in the store's directories.
func RestoreMetadata(ctx context.Context, cfg config.Config, env Env, from *backup.Backup, wish backup.RestoreOptions, progress func(backup.Progress)) (backup.Restored, error) {
	return core.RestoreMetadata(ctx, cfg, env, from, wish, progress)
}
