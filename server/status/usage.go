package status

import (
	"fmt"
	"io"
	"math"
	"strings"

	"cairn/storage/base/terminal"
)

// ClassUsage is what is stored in one storage class, and what was. The sums are approximately current: they may or may
// not include concurrent writes.
type ClassUsage struct {
	Class       string `json:"class"`
	Objects     int64  `json:"objects"`  // current versions
	Versions    int64  `json:"versions"` // noncurrent ones
	Markers     int64  `json:"markers"`  // delete markers, all counted as STANDARD
	Bytes       int64  `json:"bytes"`    // of all versions, as users count them
	Uploads     int64  `json:"uploads"`  // multipart uploads in progress
	UploadBytes int64  `json:"upload_bytes"`
	DriveBytes  int64  `json:"drive_bytes"` // of the shards of both and of history

	// SavedBytes is how much more the same data would take in the present layout of STANDARD. It can be negative.
	SavedBytes int64 `json:"saved_bytes"`
	// EstimatedBytes is the size of the data whose part of DriveBytes and SavedBytes is estimated from the layout of the
	// class: uploads in progress, and versions from before format 6.
	EstimatedBytes int64 `json:"estimated_bytes"`

	// Removed versions and delete markers that history keeps, in addition to those above.
	HistoryVersions int64 `json:"history_versions,omitempty"`
	HistoryBytes    int64 `json:"history_bytes,omitempty"`

	// Values that only increase.
	EarlyByteDays float64 `json:"early_byte_days"` // bytes that left the class before its minimum number of days, times the days that were left
	RestoredBytes uint64  `json:"restored_bytes"`  // of archived versions whose restore was started
}

// BucketUsage is the usage of a bucket, by class. It omits classes that never contained anything.
type BucketUsage struct {
	Bucket  string       `json:"bucket"`
	Owner   string       `json:"-"`                 // ID of the account
	Deleted bool         `json:"deleted,omitempty"` // sum of all deleted buckets, without a name
	Classes []ClassUsage `json:"classes"`
}

// UsageTotal is the sum of all buckets.
type UsageTotal struct {
	Buckets int64        `json:"buckets"`
	Day     string       `json:"day"` // length of a day for the minimum durations
	Classes []ClassUsage `json:"classes"`
	// Live and dead bytes of shards on the drives of all nodes that responded; absent if the request was for one bucket.
	Drives *DriveUse `json:"drives,omitempty"`
}

// DriveUse is the measured size of the shards on drives.
type DriveUse struct {
	Live   int64 `json:"live"`
	Dead   int64 `json:"dead"`   // removed, but not reclaimed yet
	Silent int   `json:"silent"` // drives that are not counted, because their nodes did not respond
}

// Add adds another usage of the same class.
func (c *ClassUsage) Add(o *ClassUsage) {
	c.Objects += o.Objects
	c.Versions += o.Versions
	c.Markers += o.Markers
	c.Bytes += o.Bytes
	c.Uploads += o.Uploads
	c.UploadBytes += o.UploadBytes
	c.HistoryVersions += o.HistoryVersions
	c.HistoryBytes += o.HistoryBytes
	c.DriveBytes += o.DriveBytes
	c.SavedBytes += o.SavedBytes
	c.EstimatedBytes += o.EstimatedBytes
	c.EarlyByteDays += o.EarlyByteDays
	c.RestoredBytes += o.RestoredBytes
}

// usageFormat has columns of a fixed width, because lines are printed as they arrive.
const usageFormat = "%-32s %-19s %11s %11s %11s %19s %11s %17s %15s %11s\n"

// UsageHeader writes the head of the table.
func UsageHeader(w io.Writer) {
	terminal.Fprintf(w, usageFormat, "BUCKET", "CLASS", "objects", "versions", "bytes", "uploads", "on drives", "saved",
		"early GiB-days", "restored")
}

// Print writes a line for each class.
func (b *BucketUsage) Print(w io.Writer) {
	name := b.Bucket
	if b.Deleted {
		name = "(deleted buckets)"
	}
	printClasses(w, name, b.Classes)
}

// Print writes the sums and the sizes that the drives report.
func (t *UsageTotal) Print(w io.Writer) {
	fmt.Fprintln(w)
	printClasses(w, "TOTAL of "+count(int(t.Buckets), "bucket"), t.Classes)
	if d := t.Drives; d != nil {
		bytes := int64(0)
		for _, c := range t.Classes {
			bytes += c.Bytes + c.UploadBytes + c.HistoryBytes
		}
		terminal.Fprintf(w, "\nmeasured on drives: %s of shards", Bytes(d.Live))
		if bytes > 0 {
			terminal.Fprintf(w, ", %.2f bytes per stored byte", float64(d.Live)/float64(bytes))
		}
		terminal.Fprintf(w, ", and %s to be reclaimed", Bytes(d.Dead))
		if d.Silent > 0 {
			terminal.Fprintf(w, "; %s could not be reached", count(d.Silent, "drive"))
		}
		fmt.Fprintln(w)
	}
}

// PrintEstimates explains the mark of estimated figures, if there are any.
func (t *UsageTotal) PrintEstimates(w io.Writer) {
	var bytes int64
	for _, c := range t.Classes {
		bytes += c.EstimatedBytes
	}
	if bytes > 0 {
		terminal.Fprintf(w, "~ includes an estimate, without compression, for %s of incomplete uploads or data of earlier releases\n",
			Bytes(bytes))
	}
}

// mark returns the prefix of figures that include an estimate.
func (c *ClassUsage) mark() string {
	if c.EstimatedBytes > 0 {
		return "~"
	}
	return ""
}

// saved returns the savings against STANDARD. It omits those that round to 0%, which padding alone can cause.
func (c *ClassUsage) saved() string {
	percent := math.Round(100 * float64(c.SavedBytes) / float64(max(1, c.DriveBytes+c.SavedBytes)))
	if percent == 0 {
		return "-"
	}
	return fmt.Sprintf("%s%s (%.0f%%)", c.mark(), Bytes(c.SavedBytes), percent)
}

func printClasses(w io.Writer, name string, classes []ClassUsage) {
	if len(classes) == 0 {
		terminal.Fprintf(w, "%-32s (nothing)\n", name)
	}
	for _, c := range classes {
		versions, uploads := fmt.Sprint(c.Versions), "-"
		if c.Markers != 0 {
			versions += fmt.Sprintf("+%dm", c.Markers)
		}
		if c.Uploads != 0 || c.UploadBytes != 0 {
			uploads = fmt.Sprintf("%d (%s)", c.Uploads, Bytes(c.UploadBytes))
		}
		line := fmt.Sprintf(usageFormat, name, c.Class, fmt.Sprint(c.Objects), versions, Bytes(c.Bytes), uploads, c.mark()+Bytes(c.DriveBytes),
			c.saved(), gbDays(c.EarlyByteDays), Bytes(int64(c.RestoredBytes)))
		terminal.Fprintln(w, strings.TrimRight(line, " \n"))
		if c.HistoryVersions != 0 {
			line = fmt.Sprintf(usageFormat, "", "  + history", "", fmt.Sprint(c.HistoryVersions), Bytes(c.HistoryBytes), "", "", "", "", "")
			terminal.Fprintln(w, strings.TrimRight(line, " \n"))
		}
		name = ""
	}
}

// gbDays returns byte-days as bills show them: in GB of 2^30 bytes.
func gbDays(byteDays float64) string {
	if byteDays == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", byteDays/(1<<30))
}
