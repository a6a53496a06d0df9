package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/wire/routing"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A single-node store that lacks a majority of its metadata waits at its start, and only a recovery of the stopped store
// ends that. In a container, no command runs without the server. So the waiting server accepts 'cairn recover' itself: it
// gives up the start, recovers its drives, and starts again.

// recoveryRequest is a call of admin.Recover that waits for its result.
type recoveryRequest struct {
	admin.RecoverRequest
	result chan recoveryResult // has space for one
}

type recoveryResult struct {
	plan status.RecoverPlan
	err  error
}

// openStore is core.Open, with the recoveries that an operator requests while the start waits.
func (s *Server) openStore(ctx context.Context, startup *admin.StartupHandler) (*core.Core, error) {
	if s.cfg.InCluster() { // a node starts without a majority, and is recovered while it runs
		return core.Open(ctx, s.cfg, s.env)
	}
	requests, ended := make(chan *recoveryRequest), make(chan struct{})
	defer close(ended)
	api := s.recoveryAPI(requests, ended)
	if in := s.cfg.StandIn; in.Dir != "" {
		s.env.Logger.Warn("data directory is unusable, using a stand-in; mount, repair or replace its disk, and restart",
			"directory", in.For, "cause", in.Why, "stand-in", in.Dir)
	}
	for {
		var request *recoveryRequest
		attempt, giveUp := context.WithCancel(ctx)
		env := s.env
		env.Waiting = func(why string) { // called by core.Open in this goroutine, which then notices the end of attempt
			startup.SetWaitReason(s.withStandIn(why))
			startup.AcceptRecovery(api)
			if request != nil {
				return
			}
			select {
			case request = <-requests:
				giveUp()
			default:
				if s.cfg.StandIn.IsNeedless() {
					giveUp()
				}
			}
		}
		c, err := core.Open(attempt, s.cfg, env)
		giveUp()
		if request == nil && ctx.Err() == nil && s.cfg.StandIn.IsNeedless() { // its disk was mounted late
			if err == nil {
				if err := c.Close(); err != nil {
					return nil, err
				}
			}
			s.cfg.LeaveStandIn(s.env.FS)
			s.env.Logger.Info("data directory is usable again", "directory", s.cfg.DataDir)
			continue
		}
		if request == nil || err == nil {
			return c, err
		}
		startup.SetWaitReason("")
		plan, err := core.RecoverStopped(ctx, s.cfg, s.env, request.From, request.Lost, request.Plan)
		if !request.Plan {
			s.env.Logger.Warn("recovery requested while waiting for drives", "lost", strings.Join(request.Lost, ","), "err", err)
		}
		request.result <- recoveryResult{plan, err}
	}
}

// withStandIn adds the cause of a stand-in to the reason why the start waits. A command of another user, such as root, finds
// the root credentials only by the drives in the configuration file, so without that file it must be given the stand-in.
func (s *Server) withStandIn(why string) string {
	in := s.cfg.StandIn
	if in.Dir == "" {
		return why
	}
	if s.cfg.File.Path() == "" {
		why = strings.Replace(why, " --lost ", " --data-dir "+topology.ShellArgument(in.Dir)+" --lost ", 1)
	}
	return fmt.Sprintf("the data directory %s cannot be used (%s), and %s", in.For, in.Why, why)
}

// recoveryAPI returns an admin API that passes recoveries to openStore, until ended is closed.
func (s *Server) recoveryAPI(requests chan<- *recoveryRequest, ended <-chan struct{}) http.Handler {
	handler := admin.Recover.Handle(func(ctx context.Context, in admin.RecoverRequest) (status.RecoverPlan, error) {
		request := &recoveryRequest{in, make(chan recoveryResult, 1)}
		select {
		case requests <- request:
			select {
			case r := <-request.result:
				return r.plan, r.err
			case <-ended:
			}
		case <-ctx.Done():
		case <-ended:
		}
		return status.RecoverPlan{}, errs.New(errs.Conflict, "recover", "", "the server no longer waits for drives. Check 'cairn status'")
	})
	root := credentials.Account{ID: config.AccountID(config.RootName), AccessKey: s.root.AccessKey, SecretKey: s.root.SecretKey}
	finder := credentials.New(credentials.Config{Accounts: []credentials.Account{root}, Now: s.env.Now})
	return admin.New([]admin.Handler{handler}, admin.Config{
		AccessKey: root.AccessKey, SecretKey: root.SecretKey, Guard: rootOnlyGuard{finder},
		Logger: s.env.Logger, Now: s.env.Now,
	})
}

// rootOnlyGuard throttles guesses of root's secret, and rejects all other callers: their keys are in the closed store.
type rootOnlyGuard struct{ *credentials.Finder }

// Root implements admin.Guard.
func (rootOnlyGuard) Root(context.Context, string, string) error { return nil }

// Allow implements admin.Guard.
func (g rootOnlyGuard) Allow(ctx context.Context, c admin.Caller) (routing.Caller, error) {
	if _, _, isRoot := g.Account(c.AccessKey); isRoot {
		_, _ = g.SignInWithProof(ctx, c.AccessKey, c.Remote, func(string) bool { return false }) // counts the wrong secret
	}
	return routing.Caller{}, &admin.KeysError{Reason: "the server waits for drives, so it accepts only the root access key and secret key"}
}
