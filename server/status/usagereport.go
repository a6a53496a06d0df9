package status

import (
	"cmp"
	"encoding/csv"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"cairn/storage/base/terminal"
)

// OtherBuckets stands for the buckets of an account that are not recorded separately.
const OtherBuckets = "*"

// UsageClasses returns the storage classes of reports. Stored rows and CSV files depend on their order.
func UsageClasses() []string {
	return []string{
		"STANDARD", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE", "REDUCED_REDUNDANCY",
	}
}

// UsageQuery selects a UsageReport. All fields may be empty.
type UsageQuery struct {
	Month           string // as a person has written it
	By              string // bucket, account or day
	Account, Bucket string // names
}

// UsageReport is the usage of one month.
type UsageReport struct {
	Month string      `json:"month"` // 2026-12
	By    string      `json:"by"`
	Lines []UsageLine `json:"lines"`
	Total UsageLine   `json:"total"`
	Days  []UsageLine `json:"days"`            // the total by day, up to today
	Notes []string    `json:"notes,omitempty"` // what the figures lack
}

// UsageLine is the usage of a bucket, an account or a day.
type UsageLine struct {
	Day     string `json:"day,omitempty"`
	Account string `json:"account,omitempty"` // its name, or its ID if it has been removed
	Bucket  string `json:"bucket,omitempty"`

	Reads         int64            `json:"reads"`
	Writes        int64            `json:"writes"`
	BytesIn       int64            `json:"bytes_in"`
	BytesOut      int64            `json:"bytes_out"`
	AverageBytes  int64            `json:"average_bytes"`
	ByteDays      int64            `json:"byte_days"` // sum of the bytes that were stored at the end of each day
	ClassByteDays map[string]int64 `json:"class_byte_days,omitempty"`
}

// AddByteDays adds the bytes that a class stored on one day.
func (l *UsageLine) AddByteDays(class string, n int64) {
	if n == 0 {
		return
	}
	if l.ClassByteDays == nil {
		l.ClassByteDays = map[string]int64{}
	}
	l.ClassByteDays[class] += n
	l.ByteDays += n
}

// WriteCSV writes the lines without the total. The columns are always the same, so that files can be concatenated.
func (r *UsageReport) WriteCSV(w io.Writer) error {
	all := [][]string{{"period", "account", "bucket", "reads", "writes", "bytes_in", "bytes_out", "average_bytes", "byte_days"}}
	for _, class := range UsageClasses() {
		all[0] = append(all[0], strings.ToLower(class)+"_byte_days")
	}
	for _, l := range r.Lines {
		cells := []string{spreadsheetText(cmp.Or(l.Day, r.Month)), spreadsheetText(l.Account), spreadsheetText(l.Bucket),
			decimal(l.Reads), decimal(l.Writes), decimal(l.BytesIn), decimal(l.BytesOut), decimal(l.AverageBytes), decimal(l.ByteDays)}
		for _, class := range UsageClasses() {
			cells = append(cells, decimal(l.ClassByteDays[class]))
		}
		all = append(all, cells)
	}
	return csv.NewWriter(w).WriteAll(all)
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// spreadsheetText keeps a spreadsheet from running a name as a formula, even if it splits cells at semicolons.
func spreadsheetText(name string) string {
	if first, _ := utf8.DecodeRuneInString(name); name != "" && name != OtherBuckets && !unicode.IsLetter(first) && !unicode.IsDigit(first) {
		name = "'" + name
	}
	return strings.ReplaceAll(terminal.Escape(name), ";", ";'")
}
