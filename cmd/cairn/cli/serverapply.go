package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"cairn/cmd/cairn/apply"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/config"
	"cairn/storage/base/retry"
)

// withApply returns dependencies whose server applies a file once it listens. A failure does not stop the server: the
// store may have data that its clients need.
func withApply(d Deps, file *apply.File) Deps {
	serve := d.Serve
	d.Serve = func(ctx context.Context, cfg config.Config, logger *slog.Logger) error {
		var applying sync.WaitGroup
		defer applying.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return serve(config.OnListening(ctx, func(l config.Listening) {
			at := cfg
			at.Listen, at.AdminListen = l.S3.String(), l.Admin.String()
			applying.Go(func() {
				// The status omits the error, which can quote the file.
				err := applyLocally(ctx, d, &at, l.OwnToken, file, logger, func() {
					l.SetApplyProblem(fmt.Sprintf("It keeps trying to apply %s. Its log has the reason", cfg.Apply))
				})
				switch {
				case err == nil:
					l.SetApplyProblem("")
				case errors.Is(err, apply.ErrReadOnly):
					l.SetApplyProblem("")
					logger.Info("file skipped", "file", cfg.Apply, "reason", err)
				case ctx.Err() == nil:
					l.SetApplyProblem(fmt.Sprintf("Its log says why %s was not applied. Fix the cause, then restart the node", cfg.Apply))
					logger.Error("file not applied: fix the cause, then restart the server", "file", cfg.Apply, "error", err)
				}
			})
		}), cfg, logger)
	}
	return d
}

// busyAttempts is the number of attempts, about two minutes, during which another node's run is no problem.
const busyAttempts = 12

func applyLocally(ctx context.Context, d Deps, cfg *config.Config, ownToken string, file *apply.File, logger *slog.Logger, onRetry func()) (err error) {
	store := apply.Store{Admin: adminAddress("http://" + here(cfg.AdminListen)).client(d), Progress: func(string) {}}
	defer store.Admin.HTTP.CloseIdleConnections()
	store.Admin.AccessKey, store.Admin.SecretKey = cfg.RootAccessKey, cfg.RootSecretKey
	if store.S3, err = localS3(d, cfg, sigv4.Keys{AccessKey: cfg.RootAccessKey, SecretKey: cfg.RootSecretKey}); err != nil {
		return err
	}
	if cfg.TLSCert == "" {
		direct := newTransport(d)
		defer direct.CloseIdleConnections()
		store.Secure = true
		store.S3 = client.New(store.S3.Endpoint, cfg.Region, store.S3.Keys, func(r *http.Request) (*http.Response, error) {
			r.Header.Set(config.OwnRequestHeader, ownToken)
			return direct.RoundTrip(r)
		}, d.Now)
	}
	return retry.Do(ctx, retry.Backoff{Min: 100 * time.Millisecond, Max: 30 * time.Second}, func(attempt int) (bool, error) {
		if err := store.Admin.Ready(ctx); err != nil {
			return true, err
		}
		plan, err := apply.NewPlan(ctx, store, file, false)
		if err == nil {
			for _, warning := range plan.Warnings {
				logger.Warn("possible mistake in file", "file", cfg.Apply, "reason", warning)
			}
			err = plan.Run(ctx)
		}
		if err == nil {
			for _, c := range plan.Changes {
				if c.Note == apply.RemovedUserNote {
					logger.Info("removed user disabled", "file", cfg.Apply, "setting", c.Path)
				}
			}
			logger.Info("file applied", "file", cfg.Apply, "changes", len(plan.Changes))
		} else if errors.Is(err, apply.ErrBusy) && attempt < busyAttempts {
			return true, err
		} else if mayPass(err) && ctx.Err() == nil {
			onRetry()
			logger.Warn("file not applied yet", "file", cfg.Apply, "error", err)
			return true, err
		}
		return false, err
	})
}
