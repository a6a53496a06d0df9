package server

import (
	"context"
	"io"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// usageReport returns a report. Callers outside the root account see only their own account.
func (s *Server) usageReport(ctx context.Context, q status.UsageQuery) (*status.UsageReport, error) {
	only := adminCaller(ctx).ID
	switch only {
	case "":
		return nil, errs.New(errs.AccessDenied, "", "", "the caller is unknown")
	case config.AccountID(config.RootName):
		only = ""
	}
	return s.core.Usage.Report(ctx, q, only)
}

func (s *Server) exportUsage(ctx context.Context, q status.UsageQuery, w io.Writer, ready func()) (int, error) {
	report, err := s.usageReport(ctx, q)
	if err != nil {
		return 0, err
	}
	ready()
	return len(report.Lines), report.WriteCSV(w)
}

// listLimits serves admin.ListLimits. Callers outside the root account see only their own account.
func (s *Server) listLimits(ctx context.Context, of status.LimitSubject, send func(*status.Limits) error) error {
	limits, caller := s.core.Limits(), adminCaller(ctx).ID
	if caller != config.AccountID(config.RootName) && of.Bucket == "" { // the guard has checked the owner of a bucket
		limits = limits.Only(caller)
		if len(limits.Accounts) == 0 || of.Account != "" && of.Account != limits.Accounts[0].Name {
			return errs.New(errs.AccessDenied, "", "", "you can read only the limits of your own account")
		}
	}
	denied := map[string]error{"user": s.mayReveal(ctx, "iam:ListUsers"), "role": s.mayReveal(ctx, "iam:ListRoles")}
	return limits.List(ctx, of, func(l *status.Limits) error {
		if denied[l.Kind] != nil && of == (status.LimitSubject{}) { // otherwise, the caller knows the name
			return nil
		}
		return send(l)
	})
}
