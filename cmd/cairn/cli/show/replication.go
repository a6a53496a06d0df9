package show

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// UnreadableVersions says why waiting for UnreadableKey is useless, and what to do.
func UnreadableVersions(r *status.Replication) string {
	return fmt.Sprintf("a version of %q in %s is encrypted with a customer key (SSE-C), so it can never reach %s. "+
		"Write the object again without SSE-C, and delete that version", r.UnreadableKey, r.Bucket, r.Destination())
}

// upToDateNew is the state of a destination that may lack the versions from before its rules.
const upToDateNew = "up to date (new objects)"

func replicationState(r *status.Replication) string {
	switch {
	case r.Deferred:
		return "not switched"
	case r.Paused:
		return "paused"
	case r.Error != "":
		return "INTERRUPTED"
	case r.Held:
		return "HELD"
	case r.Failed > 0:
		return fmt.Sprintf("%d FAILED", r.Failed)
	case r.Late():
		return "LATE"
	case r.Walking:
		return fmt.Sprintf("scanning (%d)", r.Examined)
	case r.Pending > 0:
		return "sending"
	case r.Importing:
		return fmt.Sprintf("importing (%d)", r.Uncopied)
	case r.OmitsKMS || r.OmittedKMS > 0:
		return "WITHOUT SSE-KMS"
	case r.LacksExisting:
		return "WITHOUT EXISTING"
	case r.OmitsReplicas:
		return "WITHOUT REPLICAS"
	case r.OmitsExisting:
		return upToDateNew
	}
	return "up to date"
}

func comparisonText(c *status.ReplicationComparison) string {
	switch {
	case c == nil:
		return "never"
	case c.Differing == 0:
		return "equal on " + c.At.UTC().Format(time.DateOnly)
	case c.Lacking == 0 && c.Older > 0:
		return fmt.Sprintf("%d older missing on %s", c.Older, c.At.UTC().Format(time.DateOnly))
	case c.Lacking == 0:
		return fmt.Sprintf("%d more there on %s", c.Differing, c.At.UTC().Format(time.DateOnly))
	case c.Behind:
		return "behind on " + c.At.UTC().Format(time.DateOnly)
	}
	return "DIFFERENT on " + c.At.UTC().Format(time.DateOnly)
}

// Replication writes a table of destinations, and then each problem with what to do.
func Replication(w io.Writer, all []status.Replication) {
	if len(all) == 0 {
		fmt.Fprintln(w, "No replication rules. To add one, run 'cairn replication add BUCKET SITE' (docs/guides/replication.md).")
		return
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "BUCKET\tDESTINATION\tSTATE\tLAG\tPENDING\tCOMPLETE UNTIL\tCOMPARED")
	for i := range all {
		r, until := &all[i], "-"
		if !r.CompleteUntil.IsZero() {
			until = r.CompleteUntil.UTC().Format("2006-01-02 15:04:05 UTC")
		}
		terminal.Fprintf(t, "%s\t%s\t%s\t%s\t%d (%s)\t%s\t%s\n", r.Bucket, r.Destination(), replicationState(r),
			status.Span(status.Duration(r.LagSeconds)), r.Pending+r.Failed, status.Bytes(int64(r.PendingBytes)), until, comparisonText(r.Comparison))
	}
	t.Flush()
	for i := range all {
		if lines := append(replicationProblems(&all[i]), replicationLimits(&all[i])...); len(lines) > 0 {
			terminal.Fprintf(w, "\n%s to %s:\n  %s\n", all[i].Bucket, all[i].Destination(), terminal.Join(lines, "\n  "))
		}
	}
	if slices.ContainsFunc(all, func(r status.Replication) bool { return r.Homeless }) {
		fmt.Fprintln(w, "\nIf clients write to a bucket on two sites, If-None-Match can succeed on both.",
			"A home site prevents that (docs/guides/standby.md).")
	}
}

// replicationLimits returns what the rules leave out on purpose. It needs no attention, but the table does not cover it.
func replicationLimits(r *status.Replication) (lines []string) {
	if r.Deferred && r.Paused {
		lines = append(lines, "New writes stay in cairn until you run 'cairn import switched'.")
	}
	if r.DisabledRules > 0 && !r.Paused {
		lines = append(lines, fmt.Sprintf("Disabled rules: %d. Changes that only they select are not sent, and the table does not cover them.", r.DisabledRules))
	}
	if r.Omitted > 0 {
		lines = append(lines, fmt.Sprintf("Changes that the rules keep local, such as expiries or deletes of versions: %d.", r.Omitted))
	}
	if r.CurrentOnly {
		lines = append(lines, status.CurrentOnlyText)
	}
	if r.OmitsExisting && !r.LacksExisting {
		lines = append(lines, "A rule does not enable ExistingObjectReplication, "+
			"so it does not send the versions from before it was enabled. "+
			fmt.Sprintf("To send any that are missing, run 'cairn replication resync %s'.", r.Bucket))
	}
	return lines
}

func replicationProblems(r *status.Replication) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	switch {
	case r.Deferred:
	case r.Paused:
		add("All rules for this destination are disabled, so new changes are neither sent nor queued. To continue, enable one with PutBucketReplication.")
	case r.Error != "":
		add("! Interrupted since %s: %s", status.Moment(r.ErrorSince), r.Error)
		add("Changes stay queued, and cairn keeps trying. To test the connection, run 'cairn site test %s'.", r.Site)
	case r.Late() && r.Failed == 0:
		add("! The lag is above %s. Check the network, and the bandwidth limit in 'cairn site list'.", status.Span(r.Threshold()))
	}
	if r.Failed > 0 {
		if r.Held {
			add("! Changes wait for 'cairn confirm', which lists them before it asks. Not sent so far:")
		} else {
			add("! %s failed. cairn retries every few minutes: remove the cause. A version whose write has failed may exist only here, "+
				"and one whose delete has failed only there.", status.Plural(int(r.Failed), "change"))
		}
		for _, f := range r.Failures {
			add("  %q, %s: %s", f.Key, status.Plural(int(f.Attempts), "attempt"), f.Error)
		}
		if more := int(r.Failed) - len(r.Failures); more > 0 {
			add("  and %d more", more)
		}
	}
	if slices.ContainsFunc(r.Failures, func(f status.ReplicationFailure) bool { return f.LockedDelete }) {
		add("A lock at site %s keeps a version that was deleted here. If you need its data, download it from there. The delete succeeds when the retention has ended and the legal hold is released there.", r.Site)
		if !r.Homeless {
			add("If that site rejects the release because the home is here, first run 'cairn replication failover %s --to %s --allow-differences'. Clients must then write there until you move the home back.", r.Bucket, r.Site)
		}
	}
	if r.OmitsKMS {
		add("! The bucket encrypts with SSE-KMS by default, and its rules leave such objects out. Name a key at the destination with PutBucketReplication.")
	}
	if r.OmittedKMS > 0 {
		add("! Versions with SSE-KMS that the rules have left out: up to %d. To send them, name a key of the destination with 'cairn replication add BUCKET SITE --kms-key KEY'. A resync counts them again.", r.OmittedKMS)
	}
	if r.LacksExisting {
		add("! Some %s.", r.LacksExistingText())
	}
	if r.OmitsReplicas {
		add("! Replicas that arrived here from another site were not passed on, because the bucket had no home. "+
			"Send them with 'cairn replication resync %s'.", r.Bucket)
		if r.Homeless {
			add("For future ones, give the bucket a home, or add a rule for site %s at the site that writes them.", r.Site)
		}
	}
	if r.Differs() {
		add("! The comparison of %s found %s. To list them, run 'cairn replication verify %s'.", status.Moment(r.Comparison.At),
			status.Plural(int(r.Comparison.Differing), "difference"), r.Bucket)
	}
	return lines
}

// ReplicationReport writes the result of a comparison, with what to do about each kind of difference.
func ReplicationReport(w io.Writer, r *status.ReplicationReport) {
	for _, gap := range r.Gaps {
		terminal.Fprintf(w, "! %s\n", gap)
	}
	if r.RemoteBucket == "" && len(r.Gaps) > 0 {
		return
	}
	pair := fmt.Sprintf("%s and %s/%s", r.Bucket, r.Site, r.RemoteBucket)
	compared := fmt.Sprintf("%s (%s) compared", status.Plural(int(r.Compared), "version"), status.Bytes(int64(r.Bytes)))
	if r.Noncurrent > 0 {
		compared += fmt.Sprintf(", %d noncurrent and not compared", r.Noncurrent)
	}
	if r.CurrentOnly {
		defer terminal.Fprintln(w, status.CurrentOnlyText)
	}
	if r.Skipped > 0 {
		compared += fmt.Sprintf(", %d selected by no rule", r.Skipped)
	}
	if r.Kept > 0 {
		compared += fmt.Sprintf(", %d expired or deleted at one site and kept at the other", r.Kept)
	}
	if r.Gone > 0 {
		compared += fmt.Sprintf(", %d expired here and no longer at the destination", r.Gone)
		terminal.Fprintf(w, "If no lifecycle rule of site %s has removed the copies of expired objects, "+
			"it has lost them: run 'cairn replication resync %s --undelete'.\n", r.Site, r.Bucket)
	}
	switch {
	case r.Equal && r.Noncurrent > 0:
		terminal.Fprintf(w, "%s are equal in their current versions: %s\n", pair, compared)
		return
	case r.Equal && r.Skipped+r.Kept+r.Gone > 0:
		terminal.Fprintf(w, "%s are equal in what the rules select: %s\n", pair, compared)
		return
	case r.Equal:
		terminal.Fprintf(w, "%s are equal: %s\n", pair, compared)
		return
	case r.Differing == 0:
		terminal.Fprintf(w, "%s have the same versions at present: %s\n", pair, compared)
		return
	}
	terminal.Fprintf(w, "%s differ: %s, %s\n", pair, status.Plural(int(r.Differing), "difference"), compared)
	kinds := map[string]bool{}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, d := range r.Differences {
		kinds[d.Kind] = true
		terminal.Fprintf(t, "  %s\t%s\t%q\n", d.Kind, cmp.Or(d.VersionID, "-"), d.Key)
	}
	t.Flush()
	if more := int(r.Differing) - len(r.Differences); more > 0 {
		terminal.Fprintf(w, "  and %d more\n", more)
	}
	if r.Behind {
		terminal.Fprintf(w, "Some changes had not arrived yet: run 'cairn replication status %s --wait', and compare again.\n", r.Bucket)
	}
	resync := fmt.Sprintf("run 'cairn replication resync %s'", r.Bucket)
	for _, advice := range [][2]string{
		{status.DiffersMissing, "the destination does not have the version: " + resync},
		{status.DiffersProperties, "tags, legal hold or retention differ: " + resync +
			". If the destination has the later change, repeat the change here"},
		{status.DiffersAccess, "owner, ACL or KMS key differ: " + resync +
			". If that does not help, set the ACL again, or copy the object to a new version"},
		{status.DiffersContent, "date, size, checksum, headers or parts differ: run 'cairn verify' on both sites, and write the object again"},
		{status.DiffersOmitted, "only this store has the version, because no rule sends it. Objects with SSE-KMS need a rule that names a " +
			"key at the destination"},
		{status.DiffersExtra, "the destination may have the only copy of the version. To get it, " + resync +
			" there, with a rule back to this store"},
		{status.DiffersDeleted, "the version was deleted at the destination, so this may be its only copy. To send it again, " + resync +
			" with --undelete"},
		{status.DiffersNotDeleted, fmt.Sprintf("the version was deleted here, and the destination may have the last copy. "+
			"Only if all these deletes were intended, run 'cairn replication deletes %s on' and then "+
			"'cairn replication resync %[1]s --site %s --deletes'", r.Bucket, r.Site)},
	} {
		if kinds[advice[0]] {
			terminal.Fprintf(w, "%s: %s.\n", advice[0], advice[1])
		}
	}
}

// namesInLine is the number of buckets that fit into a line of the status.
const namesInLine = 3

// printReplication writes the line about replication, if the store has rules. The write-back of an import counts only
// while it has a problem: it makes no complete copy, and sends nothing before the operator has chosen that.
func printReplication(line func(what, format string, args ...any), s *status.Status) {
	shown := slices.DeleteFunc(slices.Clone(s.Replication), func(r status.Replication) bool {
		return r.WriteBack && len(replicationProblems(&r)) == 0
	})
	if len(shown) == 0 {
		return
	}
	var (
		buckets, sites = map[string]bool{}, map[string]bool{}
		sum            status.Replication
		troubled       int
	)
	for i := range shown {
		r := &shown[i]
		buckets[r.Bucket], sites[r.Site] = true, true
		sum.Pending, sum.PendingBytes = sum.Pending+r.Pending+r.Failed, sum.PendingBytes+r.PendingBytes
		sum.LagSeconds, sum.Walking = max(sum.LagSeconds, r.LagSeconds), sum.Walking || r.Walking
		sum.Importing, sum.OmitsExisting = sum.Importing || r.Importing, sum.OmitsExisting || r.OmitsExisting
		if len(replicationProblems(r)) > 0 {
			troubled++
		}
	}
	state := "up to date"
	switch {
	case s.ReplicationOutdated:
		state = "state unknown"
	case sum.Pending > 0:
		state = fmt.Sprintf("%s (%s) pending, lag %s", status.Plural(int(sum.Pending), "change"), status.Bytes(int64(sum.PendingBytes)),
			status.Span(status.Duration(sum.LagSeconds)))
	case sum.Walking:
		state = "scanning for versions to send"
	case sum.Importing:
		state = "waiting for the import"
	case troubled > 0:
		state = "nothing pending"
	case sum.OmitsExisting:
		state = upToDateNew
	}
	if s.WithoutCopy != nil {
		state += "; no copy of " + BucketNames(s.WithoutCopy, namesInLine)
	}
	if troubled > 0 {
		state += "; see 'cairn replication status'"
	}
	line("replication", "%s to %s: %s", status.Plural(len(buckets), "bucket"), status.Plural(len(sites), "site"), state)
}

// ReplicationProgress returns one line about what has not arrived yet, and why.
func ReplicationProgress(r *status.Replication) string {
	text := fmt.Sprintf("%s to %s: %s, %s (%s) pending", r.Bucket, r.Destination(), replicationState(r),
		status.Plural(int(r.Pending+r.Failed), "change"), status.Bytes(int64(r.PendingBytes)))
	switch {
	case r.Error != "":
		return text + ": " + r.Error
	case len(r.Failures) > 0:
		return fmt.Sprintf("%s: %q: %s", text, r.Failures[0].Key, r.Failures[0].Error)
	}
	return text
}

// MergePlan writes the keys on which a merge has an effect. It writes nothing if there are none.
func MergePlan(w io.Writer, p *status.MergePlan) {
	for _, why := range p.Unknown {
		terminal.Fprintf(w, "! %s\n", why)
	}
	if p.Lost > 0 {
		terminal.Fprintf(w, "! Objects that are permanently overwritten or deleted, even if they are newer: %d. To keep them, enable versioning at the destination, and allow the site's user s3:GetBucketVersioning and s3:GetObject.\n", p.Lost)
	}
	if p.Changed > 0 {
		terminal.Fprintf(w, "! Keys that get another current version: %d. The present one becomes noncurrent, so lifecycle rules may expire it.\n", p.Changed)
	}
	if p.Updated > 0 {
		terminal.Fprintf(w, "! Locks, ACLs and tags that the other site's replace: %d. That can release a legal hold, shorten a retention or make an object public. To keep one, first set it on both sites.\n", p.Updated)
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, k := range p.Keys {
		terminal.Fprintf(t, "  %s\t%s\t%q\n", k.Effect, cmp.Or(k.Site, "this store"), k.Bucket+"/"+k.Key)
	}
	t.Flush()
	if more := int(p.Lost+p.Changed+p.Updated) - len(p.Keys); more > 0 {
		terminal.Fprintf(w, "  and %d more\n", more)
	}
	if p.Same > 0 {
		terminal.Fprintf(w, "Keys with the same data on both sites, which get the date and metadata of the later version: %d.\n", p.Same)
	}
}
