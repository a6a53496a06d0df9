package show

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// usageFormat has columns of a fixed width, because lines are printed as they arrive.
const usageFormat = "%-32s %-19s %11s %11s %11s %19s %11s %17s %15s %11s\n"

// UsageHeader writes the head of the table.
func UsageHeader(w io.Writer) {
	terminal.Fprintf(w, usageFormat, "BUCKET", "CLASS", "objects", "versions", "bytes", "uploads", "on drives", "saved",
		"early GiB-days", "restored")
}

// BucketUsage writes a line for each class.
func BucketUsage(w io.Writer, b *status.BucketUsage) {
	name := b.Bucket
	if b.Deleted {
		name = "(deleted buckets)"
	}
	printClasses(w, name, b.Classes)
}

// UsageTotal writes the sums and the sizes that the drives report.
func UsageTotal(w io.Writer, t *status.UsageTotal) {
	fmt.Fprintln(w)
	printClasses(w, "TOTAL of "+status.Plural(int(t.Buckets), "bucket"), t.Classes)
	if d := t.Drives; d != nil {
		bytes, offsite := int64(0), false
		for _, c := range t.Classes {
			bytes += max(0, c.Bytes+c.UploadBytes+c.HistoryBytes-c.OffsiteBytes)
			offsite = offsite || c.OffsiteBytes > 0
		}
		terminal.Fprintf(w, "\nmeasured on drives: %s of shards", status.Bytes(d.Live))
		if bytes > 0 && offsite {
			terminal.Fprintf(w, ", %.2f bytes per byte that is not off-site", float64(d.Live)/float64(bytes))
		} else if bytes > 0 {
			terminal.Fprintf(w, ", %.2f bytes per stored byte", float64(d.Live)/float64(bytes))
		}
		terminal.Fprintf(w, ", and %s to be reclaimed", status.Bytes(d.Dead))
		if d.Silent > 0 {
			terminal.Fprintf(w, "; %s could not be reached", status.Plural(d.Silent, "drive"))
		}
		fmt.Fprintln(w)
	}
	printRepositoryUsage(w, t.Repositories)
}

func printRepositoryUsage(w io.Writer, all []status.RepositoryUsage) {
	if len(all) == 0 {
		return
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	terminal.Fprintf(t, "\nOFF-SITE\tstored\treads\twrites\tretrievals\tuploaded\tdownloaded\n")
	for _, r := range all {
		terminal.Fprintf(t, "%s\t%s\t%d\t%d\t%d\t%s\t%s\n", r.Location, status.Bytes(r.StoredBytes), r.Reads, r.Writes, r.Retrievals,
			status.Bytes(r.SentBytes), status.Bytes(r.ReceivedBytes))
	}
	t.Flush()
	fmt.Fprintln(w, "Stored bytes are as of the last round. Requests and traffic count since the store began to use the bucket.")
}

// UsageEstimates explains the mark of estimated figures, if there are any.
func UsageEstimates(w io.Writer, t *status.UsageTotal) {
	var bytes int64
	for _, c := range t.Classes {
		bytes += c.EstimatedBytes
	}
	if bytes > 0 {
		terminal.Fprintf(w, "~ includes an estimate, without compression, for %s of incomplete uploads or data of earlier releases\n",
			status.Bytes(bytes))
	}
}

// classUsageMark returns the prefix of figures that include an estimate.
func classUsageMark(c *status.ClassUsage) string {
	if c.EstimatedBytes > 0 {
		return "~"
	}
	return ""
}

// classUsageSaved returns the savings against STANDARD. It omits those that round to 0%, which padding alone can cause.
func classUsageSaved(c *status.ClassUsage) string {
	percent := math.Round(100 * float64(c.SavedBytes) / float64(max(1, c.DriveBytes+c.SavedBytes)))
	if percent == 0 {
		return "-"
	}
	return fmt.Sprintf("%s%s (%.0f%%)", classUsageMark(c), status.Bytes(c.SavedBytes), percent)
}

func printClasses(w io.Writer, name string, classes []status.ClassUsage) {
	if len(classes) == 0 {
		terminal.Fprintf(w, "%-32s (nothing)\n", name)
	}
	for _, c := range classes {
		versions, uploads := fmt.Sprint(c.Versions), "-"
		if c.Markers != 0 {
			versions += fmt.Sprintf("+%dm", c.Markers)
		}
		if c.Uploads != 0 || c.UploadBytes != 0 {
			uploads = fmt.Sprintf("%d (%s)", c.Uploads, status.Bytes(c.UploadBytes))
		}
		line := fmt.Sprintf(usageFormat, name, c.Class, fmt.Sprint(c.Objects), versions, status.Bytes(c.Bytes), uploads,
			classUsageMark(&c)+status.Bytes(c.DriveBytes),
			classUsageSaved(&c), gbDays(c.EarlyByteDays), status.Bytes(int64(c.RestoredBytes)))
		terminal.Fprintln(w, strings.TrimRight(line, " \n"))
		if c.HistoryVersions != 0 {
			line = fmt.Sprintf(usageFormat, "", "  + history", "", fmt.Sprint(c.HistoryVersions), status.Bytes(c.HistoryBytes), "", "", "", "", "")
			terminal.Fprintln(w, strings.TrimRight(line, " \n"))
		}
		if c.OffsiteBytes != 0 {
			line = fmt.Sprintf(usageFormat, "", "  of these off-site", "", "", status.Bytes(c.OffsiteBytes), "", "", "", "", "")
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

// UsageReport writes the report as a table, without its notes.
func UsageReport(w io.Writer, r *status.UsageReport) {
	terminal.Fprintf(w, "Usage in %s (%s, UTC). Stored bytes are daily averages.\n\n", r.Month, status.Plural(len(r.Days), "day"))
	classes := slices.DeleteFunc(status.UsageClasses(), func(class string) bool { return r.Total.ClassByteDays[class] == 0 })
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	line := func(name, account string, cells ...string) {
		terminal.Fprintf(t, "%s", name)
		if r.By == "bucket" {
			terminal.Fprintf(t, "\t%s", account)
		}
		for _, cell := range cells {
			terminal.Fprintf(t, "\t%s", cell)
		}
		terminal.Fprintln(t)
	}
	line(strings.ToUpper(r.By), "ACCOUNT", append([]string{"READS", "WRITES", "UPLOADED", "DOWNLOADED", "STORED"}, classes...)...)
	for _, l := range append(slices.Clip(r.Lines), r.Total) {
		days := int64(max(1, len(r.Days)))
		if l.Day != "" {
			days = 1
		}
		cells := []string{fmt.Sprint(l.Reads), fmt.Sprint(l.Writes), status.Bytes(l.BytesIn), status.Bytes(l.BytesOut),
			status.Bytes(l.AverageBytes)}
		for _, class := range classes {
			cells = append(cells, status.Bytes(l.ClassByteDays[class]/days))
		}
		line(cmp.Or(l.Day, l.Bucket, l.Account, "TOTAL"), l.Account, cells...)
	}
}
