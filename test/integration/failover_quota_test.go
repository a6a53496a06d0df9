//go:build integration

package integration

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

const quotaExceeded = "QuotaExceeded"

func firstElement(doc, name string) string {
	return regexp.MustCompile("<" + name + ">([^<]*)").FindStringSubmatch(doc)[1]
}

func TestFullQuotaRejectsOnlyGrowth(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.root
		c.do("PUT team", "")
		s.do("limits set --bucket team --size 10 --objects 3", "0 B of 10 B")
		c.do("PUT team/a", "123456")
		upload := "team/b?uploadId=" + firstElement(c.do("POST team/b?uploads", ""), "UploadId")
		part := strings.Replace(upload, "?", "?partNumber=1&", 1)
		c.rejects("PUT "+part, "12345", quotaExceeded, "bucket's quota of 10 bytes")
		c.do("PUT "+part, "1234")
		c.do("PUT "+part, "abcd")
		c.rejects("PUT team/c", "1", quotaExceeded)
		for _, to := range []string{"team/c", part} {
			_, err := c.try("PUT "+to, "", "X-Amz-Copy-Source", "/team/a")
			testkit.Must(t, says(err, quotaExceeded))
		}
		complete := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + firstElement(c.do("GET "+upload, ""), "ETag") +
			"</ETag></Part></CompleteMultipartUpload>"
		c.do("PUT team/empty1", "")
		c.rejects("PUT team/empty2", "", "quota of 3 objects") // the upload counts
		c.rejects("POST team/c?uploads", "", "quota of 3 objects")
		c.do("POST "+upload, complete)
		c.do("POST "+upload, complete)
		c.do("PUT team/a", "abcdef")
		c.rejects("PUT team/a", "abcdefg", quotaExceeded)

		backup := s.backUp()
		s.do("limits delete --bucket team", "no limits")
		s.restore(backup)
		c.rejects("PUT team/a", "abcdefg", quotaExceeded)
		s.do("limits set --bucket team --size 5", "200%", "3 of 3", "Nothing is deleted")
		c.do("PUT team/a", "abc")
		c.do("PUT team?versioning", versioningEnabled)
		c.rejects("PUT team/a", "a", quotaExceeded)
		c.do("DELETE team/a", "")
		c.do("DELETE team/a?versionId=null", "")
		c.rejects("PUT team/a", "a", "quota of 3 objects") // the marker counts
		c.do("DELETE team/empty1?versionId=null", "")
		c.do("PUT team/a", "a")

		s.do("limits delete --bucket team")
		c.do("PUT team/a", "12345")
		s.do("limits set --bucket team --size 10")
		c.rejects("PUT team/a", "1", quotaExceeded)
	})
}

func TestAccountQuotaCoversAllItsBuckets(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.other()
		s.do("limits set --account other --size 10 --buckets 2 --bucket-size 6")
		c.do("PUT one", "")
		c.rejects("PUT one/k", "1234567", "bucket's quota of 6")
		c.do("PUT one/k", "123456")
		s.root.do("PUT roots", "")
		s.root.do("PUT roots/k", "more than ten bytes")
		c.do("PUT two", "")
		c.do("PUT two", "")
		c.rejects("PUT three", "", "TooManyBuckets")
		c.rejects("PUT two/k", "12345", "account's quota of 10")
		s.do("limits", "account other", "6 B of 10 B", "2 of 2", "bucket two", "default of the account")
		s.do("limits set --bucket two --size 1TB", "limits of its account also apply")
		c.do("DELETE one/k", "")
		c.do("PUT two/k", "1234567890")
		c.do("DELETE two/k", "")
		c.do("DELETE two", "")
		c.do("PUT two", "")
		c.rejects("PUT two/k", "1234567", "bucket's quota of 6")
	})
}

func TestLimitsExplainBadInput(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.do("PUT team", "")
		w.west.addUser("ann", "team")
		for size, want := range map[string]string{"1TB": "1000000000000", "1tib": "1099511627776", "1.5T": "1649267441664", "2PB": "2000000000000000"} {
			w.west.do("limits set --bucket team --json --size "+size, `"size":`+want+"}")
		}
		w.west.do("limits set --bucket team --json --read-bytes 10MB/s --write-requests 50/s", `"read-bytes":10000000`, `"write-requests":50`)
		w.west.fails("limits set --bucket team --size 10MB/s", "specify a size")
		for flags, want := range map[string]string{
			"--bucket team --size 1,5T": "1.5TiB", "--bucket team --size 0": "specify none", "--bucket team --size=-1G": "at least 1",
			"--bucket team --size 1e30": "specify a size", "--bucket team --objects 1k": "whole number", "--bucket team": "at least one limit",
			"--bucket team --buckets 2": "only accounts", "--user ann --size 1G": "only buckets and accounts", "--size 1G": "specify one",
			"--bucket team --account root --size 1G": "specify one", "--bucket teem --size 1G": "teem", "--account x --size 1G": "does not exist",
			"--role ann --read-requests 1": "does not exist",
		} {
			w.west.fails("limits set "+flags, want)
		}
	})
}

func TestSecondaryHasTheLimitsAndAllDataOfThePrimary(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("team")
		w.west.root.do("PUT team/k", "above the quota")
		w.west.addUser("ann", "team")
		changes := []string{"--bucket team --size 5", "--account root --objects 77", "--user ann --read-requests 88"}
		for _, flags := range changes {
			w.west.do("limits set " + flags)
		}
		w.mirrored("more")
		w.east.root.gets("GET team/k", "above the quota")
		w.east.shows("limits", "15 B of 5 B", "of 77", "88 per second")
		for _, flags := range changes {
			w.east.fails("limits set "+flags+"0", "primary")
		}
		w.west.do("replication failover --to east --yes")
		w.east.root.rejects("PUT team/k", "1", quotaExceeded)
		w.east.do("limits delete --bucket team")
		w.west.shows("limits list --bucket team", "no limits")
	})
}

func TestReplicaAboveTheQuotaWaitsAtItsSource(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("team")
		w.east.do("limits set --bucket team --size 5")
		w.west.root.do("PUT team/large", strings.Repeat("large", 1000))
		w.west.root.do("PUT team/small", "small")
		w.east.root.gets("GET team/small", "small")
		w.west.shows("replication status", "quota")
		w.east.root.rejects("GET team/large", "", "NoSuchKey")
		w.east.do("limits delete --bucket team")
		time.Sleep(time.Minute)
		w.east.root.gets("GET team/large", "largelarge")
	})
}

func TestAccessLogsEndWithTheOverdraft(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.root
		c.do("PUT team", "")
		c.do("PUT logs", "")
		c.do("PUT logs?policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow",
			"Principal":{"Service":"logging.s3.amazonaws.com"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::logs/*"}]}`)
		c.do("PUT team?logging", "<BucketLoggingStatus><LoggingEnabled><TargetBucket>logs</TargetBucket>"+
			"<TargetPrefix>l/</TargetPrefix></LoggingEnabled></BucketLoggingStatus>")
		s.do("limits set --bucket logs --size 1")
		for range 2 {
			for range 70 { // about 160 KB of logs
				c.rejects("GET team/"+strings.Repeat("k", 1000), "", "NoSuchKey")
			}
			time.Sleep(6 * time.Minute)
			if n := strings.Count(c.do("GET logs", ""), "<Key>"); n != 1 {
				t.Errorf("%d objects with logs, want only the first", n)
			}
		}
		s.shows("audit status", "quota")
	})
}
