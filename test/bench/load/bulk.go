package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// pageKeys is how many keys a DeleteObjects names and a page of a listing has: S3's most.
const pageKeys = 1000

// keyOf is the key of the n-th object from 1 on.
func (o *options) keyOf(n int64) string {
	if o.keys > 0 {
		n = 1 + (n-1)%o.keys
	}
	if n += o.skip; o.prefixes > 1 {
		return fmt.Sprintf("%04d/%08d", n%o.prefixes, n)
	}
	return fmt.Sprintf("%08d", n)
}

// delete names the keys from next on in batches until all objects are gone.
func (o *options) delete(host string, s *signer, next *atomic.Int64) (took []time.Duration, err error) {
	c := o.newClient(host, o.fresh)
	defer c.close()
	var doc []byte
	for {
		to := next.Add(pageKeys)
		if to > o.objects {
			return took, nil
		}
		doc = append(doc[:0], "<Delete>"...)
		for n := to - pageKeys + 1; n <= to; n++ {
			doc = fmt.Appendf(doc, "<Object><Key>%s</Key></Object>", o.keyOf(n))
		}
		doc = append(doc, "</Delete>"...)
		at := time.Now()
		status, err := c.do(s.document("POST", host, "/"+o.bucket, "delete=", doc), false)
		if err != nil || status != "200" {
			return took, fmt.Errorf("delete: status %s, %q, %v", status, c.first, err)
		}
		if bytes.Contains(c.first, []byte("<Error>")) || !bytes.Contains(c.first, []byte("<Deleted>")) {
			return took, fmt.Errorf("delete: %q", c.first)
		}
		took = append(took, time.Since(at))
	}
}

// versions lists all versions of the bucket, page by page, again and again.
func (o *options) versions(host string, s *signer, began time.Time) (took []time.Duration, err error) {
	c := o.newClient(host, o.fresh)
	defer c.close()
	query := "versions="
	for time.Since(began) < o.duration {
		at := time.Now()
		status, err := c.do(s.document("GET", host, "/"+o.bucket, query, nil), false)
		if err != nil || status != "200" {
			return took, fmt.Errorf("list: status %s, %q, %v", status, c.first, err)
		}
		query = "versions="
		if key := element(c.first, "NextKeyMarker"); key != "" { // a page that is full: the last one is not counted
			took = append(took, time.Since(at))
			query = "key-marker=" + key + "&version-id-marker=" + element(c.first, "NextVersionIdMarker") + "&versions="
		}
	}
	return took, nil
}

func element(doc []byte, name string) string {
	_, rest, _ := strings.Cut(string(doc), "<"+name+">")
	text, _, _ := strings.Cut(rest, "<")
	return text
}

// enableVersions has the bucket keep versions.
func (o *options) enableVersions(c *client, s *signer) error {
	doc := `<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>`
	status, err := c.do(s.document("PUT", c.host, "/"+o.bucket, "versioning=", []byte(doc)), false)
	if err != nil || status != "200" {
		return fmt.Errorf("versioning: status %s, %q, %v", status, c.first, err)
	}
	return nil
}

// cpu returns the CPU time of each of the server's processes.
func (o *options) cpu() (each []time.Duration, err error) {
	for pid := range strings.SplitSeq(o.pids, ",") {
		if pid == "" {
			continue
		}
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		if err != nil {
			return nil, err
		}
		_, rest, _ := strings.Cut(string(stat), ") ")
		var t time.Duration
		for _, field := range strings.Fields(rest)[11:13] {
			ticks, err := strconv.Atoi(field)
			if err != nil {
				return nil, err
			}
			t += time.Duration(ticks) * 10 * time.Millisecond // USER_HZ is 100 on all of Linux
		}
		each = append(each, t)
	}
	return each, nil
}
