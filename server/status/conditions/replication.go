package conditions

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
)

// replicationConditions returns the conditions of sites. Each exists once for a site, however many buckets it affects.
func replicationConditions() []Row {
	return []Row{{
		Name: "site-stopped", Severity: status.Warning,
		When:  "a key that has added a site, or has pointed a backup or tier at it, was revoked",
		Title: "Site %s is stopped",
		Do: "Its backup, tiers and replication send nothing. If you trust its endpoint and the buckets there, " +
			"add it again with --replace: see 'cairn site add --help'. Otherwise, end its uses, and remove it",
		find: func(v *View) (all []found) {
			for _, s := range v.Status.StoppedSites {
				all = append(all, found{subject: s.Name, text: sentence(s.Why)})
			}
			return all
		},
	}, {
		Name: "replication-interrupted", Severity: status.Warning, After: 5 * time.Minute,
		When:  "a site is unreachable or rejects replication, because of its credentials, permissions, clock or versioning",
		Title: "Replication to site %s is interrupted",
		Do:    "Changes stay queued. 'cairn replication status' shows the cause. Remove it, and check the connection with 'cairn site test %s'",
		find: findSites(func(r *status.Replication) bool { return r.Error != "" }, func(r *status.Replication, f *found) {
			f.text, f.since = fmt.Sprintf("Changes of the bucket %s stay queued: %s", r.Bucket, r.Error), &r.ErrorSince
		}),
	}, {
		Name: "replication-lag", Severity: status.Warning, After: time.Minute,
		When:  "a change has not reached a site after 15 minutes, or after the threshold of its rule",
		Title: "Replication to site %s is late",
		Do:    "Check the network and the site's bandwidth limit. 'cairn replication status' shows what is left",
		find: findSites(func(r *status.Replication) bool { return r.Late() && r.Error == "" }, func(r *status.Replication, f *found) {
			f.text = fmt.Sprintf("Changes of the bucket %s have waited longer than the threshold (%.0f min). Check the network and the site's bandwidth limit. 'cairn replication status %[1]s' shows what is left", r.Bucket, r.Threshold().Minutes())
		}),
	}, {
		Name: "replication-failed", Severity: status.Warning, After: 10 * time.Minute,
		When: "a site has rejected some versions, they cannot be read, they have SSE-KMS and the rule names no key, " +
			"or they are older than the rule",
		Title: "Some versions cannot be replicated to site %s",
		Do:    "'cairn replication status' lists them with the reasons. cairn retries them: remove the cause. This store may have their only copy",
		find: findSites((*status.Replication).HasUnsendable, func(r *status.Replication, f *found) {
			f.text = fmt.Sprintf("'cairn replication status %s' lists them with the reasons. cairn retries them: remove the cause. This store may have their only copy", r.Bucket)
			if r.Held {
				f.text = fmt.Sprintf("Changes wait for your confirmation. 'cairn replication status %s' lists them with the reasons, and any that have failed", r.Bucket)
			} else if r.Failed == 0 {
				f.text = sentence(r.LeftOut()[0])
			}
		}),
	}, {
		Name: "replication-differs", Severity: status.Warning,
		When:  "a comparison found versions that a site lacks, or has in a different state",
		Title: "Site %s differs from this store",
		Do:    "'cairn replication verify' lists the differences and what to do. The alarm ends when a comparison no longer finds them",
		find: findSites((*status.Replication).Differs, func(r *status.Replication, f *found) {
			f.text, f.since = fmt.Sprintf("'cairn replication verify %s' lists the differences and what to do. The alarm ends when a comparison no longer finds them", r.Bucket), &r.Comparison.At
		}),
	}, {
		Name: "replication-store", Severity: status.Warning, After: 5 * time.Minute,
		When:  "users and bucket settings do not reach the secondary store, or a bucket does not replicate with the whole store",
		Title: "The store does not replicate completely with site %s",
		Do:    "Remove the cause that 'cairn status' shows. Until then, the other store can lack buckets, or accept access keys that you have deleted here",
		find:  mirrorProblem,
	}, {
		Name: "replication-restored", Severity: status.Critical, After: time.Minute,
		When:  "the store was restored, and accepts no writes to replicated buckets until another site responds",
		Title: "The restored store waits for another site",
		Do:    "'cairn replication status' says why. Start the other site or, if it is lost, run 'cairn replication failover --force' here",
		find:  func(v *View) []found { return one(v.Status.Failover != nil && v.Status.Failover.Closed != "") },
	}, {
		Name: "replication-held", Severity: status.Warning, After: time.Minute,
		When:  "deletes, lifecycle rules, weaker locks or wider permissions wait after a restore or recovery, the return of a former primary, or the replacement of a site",
		Title: "Changes wait for your confirmation",
		Do:    "'cairn confirm' lists what waits and how to reject it, and asks before it releases anything",
		find: func(v *View) []found {
			if f := v.Status.Failover; f != nil && len(f.Held) > 0 {
				return []found{{text: strings.TrimSuffix(f.Held[0], "."), warning: f.Held[0]}}
			}
			return one(slices.ContainsFunc(v.Status.Replication, func(r status.Replication) bool { return r.Held && !r.Paused }))
		},
	}, {
		Name: "replication-moving", Severity: status.Critical, After: 5 * time.Minute,
		When:  "a failover has not finished, so no site accepts writes",
		Title: "A failover has stopped writes",
		Do:    "'cairn replication home' shows what is moving. If the failover was interrupted, repeat its command, or use --cancel instead of --to",
		find: func(v *View) []found {
			f := v.Status.Failover
			return one(f != nil && (len(f.Homes) > 0 || f.Mirror != nil && f.Mirror.Moving))
		},
	}}
}

func mirrorProblem(v *View) []found {
	if v.Status.Failover == nil {
		return nil
	}
	switch m := v.Status.Failover.Mirror; {
	case m == nil:
	case m.Error != "":
		return []found{{subject: m.Site, since: &m.ErrorSince, text: "Changes of users and bucket settings, such as deleted access keys, do not arrive: " + m.Error}}
	case len(m.Problems) > 0:
		return []found{{subject: m.Site, text: m.Problems[0]}}
	}
	return nil
}

// findSites returns a function that finds the sites with a destination for which is returns true. The first one
// describes the condition.
func findSites(is func(*status.Replication) bool, describe func(*status.Replication, *found)) func(*View) []found {
	return func(v *View) (all []found) {
		affected := map[string]int{}
		for i := range v.Status.Replication {
			r := &v.Status.Replication[i]
			if r.Paused || !is(r) {
				continue
			}
			if affected[r.Site]++; affected[r.Site] == 1 {
				f := found{subject: r.Site}
				describe(r, &f)
				all = append(all, f)
			}
		}
		for i := range all {
			if n := affected[all[i].subject]; n > 1 {
				all[i].text += fmt.Sprintf(". This affects %d destination buckets", n)
			}
		}
		return all
	}
}
