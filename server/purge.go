package server

import (
	"context"
	"fmt"
	"net/http"

	"cairn/s3api"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

func (s *Server) historyKeeperHandlers() []admin.Handler {
	return []admin.Handler{
		admin.GetHistory.Handle(s.core.History.Get),
		admin.SetHistory.Handle(s.setHistory),
		admin.PlanPurge.Handle(s.core.History.PlanPurge),
		admin.PurgeHistory.Handle(s.purgeHistory),
	}
}

func (s *Server) setHistory(ctx context.Context, to status.HistoryChange) (*status.History, error) {
	if to.Now {
		if err := s.admitEarlyEnd(ctx, "ShortenHistory", to.Bucket, "", to.Token); err != nil {
			return nil, err
		}
	}
	return s.core.History.Set(ctx, to)
}

func (s *Server) purgeHistory(ctx context.Context, r status.PurgeRequest, progress func(status.Purge)) (status.Purge, error) {
	if err := s.admitEarlyEnd(ctx, "PurgeHistory", r.Bucket, r.Key, r.Token); err != nil {
		return status.Purge{}, err
	}
	done, err := s.core.History.Purge(ctx, r, progress)
	addAuditParam(ctx, "versions", fmt.Sprint(done.Versions))
	addAuditParam(ctx, "bytes", fmt.Sprint(done.Bytes))
	return done, err
}

// admitEarlyEnd checks the token of a call that ends history early. It records the call before its effect, even if the
// audit trail is off, and rejects a call that it cannot record.
func (s *Server) admitEarlyEnd(ctx context.Context, operation, bucket, key, token string) error {
	if err := s.core.History.CheckToken(ctx, bucket, token); err != nil {
		return err
	}
	if call, ok := ctx.Value(adminCallKey{}).(*s3api.Call); ok {
		c := *call
		c.Bucket, c.Key = bucket, key
		c.Operation, c.Action, c.Status = operation, "admin:"+operation, http.StatusAccepted
		if err := s.core.Audit.RecordRequired(&c); err != nil {
			return errs.Newf(errs.Unavailable, "", "", "nothing was changed, because the audit journal cannot record the request (%s): fix the disk of this node's data directory, or use another node", errs.Message(err))
		}
		s.env.Logger.Warn("ending history early", "operation", operation, "bucket", bucket, "user", admin.CallerName(ctx), "from", c.SourceIP)
	}
	return nil
}
