package server

import (
	"context"
	"io"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/errs"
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
