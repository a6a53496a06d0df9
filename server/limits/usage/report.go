package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Report returns the usage of a month. Unless onlyAccount is "", it is the ID of the only account that the caller may
// see. Errors: InvalidArgument, NotFound, AccessDenied, NotImplemented.
func (s *Service) Report(ctx context.Context, q status.UsageQuery, onlyAccount string) (*status.UsageReport, error) {
	now := s.cfg.Now().UTC()
	current, oldest := monthOf(now), monthOf(now).AddDate(0, -monthsKept, 0)
	month, err := parseMonth(q.Month, current)
	switch q.By = cmp.Or(q.By, "bucket"); {
	case err != nil:
		return nil, err
	case month.After(current) || month.Before(oldest):
		return nil, invalid("there is no report for %s: choose a month from %s to %s",
			month.Format(monthLayout), oldest.Format(monthLayout), current.Format(monthLayout))
	case q.By != "bucket" && q.By != "account" && q.By != "day":
		return nil, invalid("usage cannot be listed by %q: choose bucket, account or day", errs.Clip(q.By))
	}
	account, names := "", map[string]string{}
	for _, a := range s.cfg.Accounts {
		if names[a.ID] = a.Name; a.Name == q.Account {
			account = a.ID
		}
	}
	switch {
	case q.Account == "":
		account = onlyAccount
	case onlyAccount != "" && account != onlyAccount:
		return nil, errs.New(errs.AccessDenied, "", "", "you can see only the usage of your own account")
	case account == "":
		return nil, errs.Newf(errs.NotFound, "", "", "there is no account %q", errs.Clip(q.Account))
	}
	days := month.AddDate(0, 1, -1).Day()
	if month.Equal(current) {
		days = now.Day()
	}
	out := &status.UsageReport{Month: month.Format(monthLayout), By: q.By, Lines: []status.UsageLine{}, Days: make([]status.UsageLine, days)}
	marker, err := s.marker(ctx, month)
	if err != nil {
		return nil, err
	}
	incomplete := 0
	if err := s.scanMonth(ctx, month, account, func(b subject, r *row) {
		if q.Bucket != "" && b.bucket != q.Bucket {
			return
		}
		if addRow(out, cmp.Or(names[b.account], b.account), b.bucket, r); r.Incomplete {
			incomplete++
		}
	}); err != nil {
		return nil, err
	}
	out.Notes = notes(marker, month, len(out.Lines), incomplete)
	finish(out, month)
	return out, nil
}

// addRow adds a bucket to a report. The buckets of an account follow each other.
func addRow(out *status.UsageReport, account, bucket string, r *row) {
	if out.By == "bucket" {
		out.Lines = append(out.Lines, status.UsageLine{Account: account, Bucket: bucket})
	} else if len(out.Lines) == 0 || out.Lines[len(out.Lines)-1].Account != account {
		out.Lines = append(out.Lines, status.UsageLine{Account: account})
	}
	classes := status.UsageClasses()
	for i := range out.Days {
		var t traffic
		for _, days := range r.Traffic {
			t = t.plus(days[i+1])
		}
		stored := r.bytesOn(i + 1)
		for _, l := range [...]*status.UsageLine{&out.Lines[len(out.Lines)-1], &out.Days[i], &out.Total} {
			l.Reads, l.Writes, l.BytesIn, l.BytesOut = l.Reads+t[0], l.Writes+t[1], l.BytesIn+t[2], l.BytesOut+t[3]
			for class, n := range stored[:min(len(stored), len(classes))] {
				l.AddByteDays(classes[class], n)
			}
		}
	}
}

// finish computes the averages, and sorts the lines.
func finish(out *status.UsageReport, month time.Time) {
	days := int64(len(out.Days))
	out.Total.AverageBytes = out.Total.ByteDays / days
	for i := range out.Lines {
		out.Lines[i].AverageBytes = out.Lines[i].ByteDays / days
	}
	for i := range out.Days {
		out.Days[i].Day, out.Days[i].AverageBytes = month.AddDate(0, 0, i).Format(time.DateOnly), out.Days[i].ByteDays
	}
	slices.SortStableFunc(out.Lines, func(a, b status.UsageLine) int { return cmp.Compare(a.Account, b.Account) })
	if out.By == "day" {
		out.Lines = out.Days
	}
}

// notes returns what a report lacks.
func notes(marker *row, month time.Time, lines, incomplete int) (all []string) {
	first := 0
	for marker != nil && first <= daysMax && marker.Sizes[first] == nil {
		first++
	}
	switch {
	case lines == 0:
		all = append(all, "No usage has been recorded.")
	case marker == nil:
		all = append(all, "Stored bytes have not been measured in this month.")
	case first > 1 && !marker.Incomplete:
		all = append(all, fmt.Sprintf("The recording began on %s %d. Earlier days count as empty.", month.Month(), first))
	}
	if marker != nil && marker.Full {
		all = append(all, "This month had too many buckets. The bucket * is the sum of an account's newest ones.")
	}
	if incomplete > 0 {
		all = append(all, fmt.Sprintf("The figures may be too low. Buckets with damaged records: %d.", incomplete))
	}
	return all
}
