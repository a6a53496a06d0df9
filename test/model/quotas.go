package model

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"cairn/s3api/rules/limit"
	"cairn/server/status"
)

const quotaExceeded = "QuotaExceeded"

// setQuota sets a quota that no history reaches, so that later writes go through its checks.
func setQuota(c *call) error {
	return c.do("limits set", oneOf(c, "--bucket="+c.Bucket, "--account=root"), "--size=1PB")
}

// fillQuota leaves room for exactly one object, or one byte less, and writes it. Other operations expect their writes
// to fit, so the quota must neither stay nor reach another site.
func fillQuota(c *call) error {
	if len(c.sites) > 1 || !c.site.mayReshape() || !c.ref.quiet(c.site.name, c.Bucket) {
		return errSkip
	}
	subject := "--bucket=" + c.Bucket
	var before status.Limits
	if err := c.site.runJSON(&before, "limits set", subject, "--size=1PB"); err != nil || before.Used == nil {
		return err
	}
	byKey, err := c.site.listVersions(c.Bucket)
	if err != nil {
		return err
	}
	listed, replaces := 0, false
	for key, versions := range byKey {
		for _, e := range versions {
			listed, replaces = listed+e.Size, replaces || key == c.Key && e.VersionID == nullID
		}
	}
	used, size, lacks := int(before.Used["size"]), c.objectSize(), c.choose(2)
	if used < listed {
		c.refute(WrongQuota, "%s counts %d bytes in %s, but lists %d", c.site.name, used, c.Bucket, listed)
	}
	defer eventually(time.Minute, func() bool { return c.do("limits delete", subject) == nil })
	if (limit.Quota{Objects: 2*before.Used["objects"] + 2}).Size() > int64(listed) {
		return errSkip // so many objects and parts may count with their metadata: see fillEntries
	}
	if err := c.do("limits set", subject, fmt.Sprint("--size=", used+size-lacks)); err != nil {
		return err
	}
	err = c.putObject(&version{size: size}, nil)
	if lacks == 0 && codeOf(err) == quotaExceeded || lacks == 1 && !replaces && err == nil {
		c.refute(WrongQuota, "a write of %d bytes with room for %d returns %v", size, size-lacks, err)
	}
	return err
}

// limitedBucket creates a scratch bucket with versions and a quota, and chooses a node, for which the quota is exact.
func (c *call) limitedBucket(quota string) (bucket string, node *machine, err error) {
	if !c.site.calm() {
		return "", nil, errSkip
	}
	if bucket, err = c.site.createScratchBucket(); err != nil {
		return "", nil, err
	}
	return bucket, oneOf(c, c.site.machines...), errors.Join(c.site.setVersioning(bucket, "Enabled"), c.do("limits set", "--bucket="+bucket, quota))
}

// holdQuota checks that an upload has its share of a quota from its first byte until its client hangs up.
func holdQuota(c *call) error {
	bucket, node, err := c.limitedBucket(fmt.Sprint("--size=", shardedBytes))
	if err != nil {
		return err
	}
	small := request{method: http.MethodPut, via: node, bucket: bucket, key: c.Key, body: content(1)}
	slow := small
	slow.body, slow.wrapBody = content(shardedBytes), hangingUpAfter(shardedBytes/2, 15*time.Second)
	var client sync.WaitGroup
	client.Go(func() { _, _ = c.site.send(slow) }) // it cannot succeed
	time.Sleep(2 * time.Second)
	_, during := c.site.send(small)
	client.Wait()
	_, after := c.site.send(small)
	if (during == nil || after != nil) && c.site.calm() {
		c.refute(WrongQuota, "a write returns %v while an upload holds the quota, and %v afterwards", during, after)
	}
	return nil
}

// overdrawQuota fills a quota with an object and an upload, and its overdraft with markers. Deletes must still work.
func overdrawQuota(c *call) error {
	const overdraft = 100
	bucket, node, err := c.limitedBucket("--objects=2")
	if err != nil {
		return err
	}
	expect := func(rejections int, r request) response {
		r.bucket, r.via = bucket, node
		resp, err := c.site.send(r)
		got := strings.Count(codeOf(err)+string(resp.body), quotaExceeded)
		if (got != rejections || got == 0 && err != nil) && c.site.calm() {
			c.refute(WrongQuota, "%s %s?%s returns %v %s, want %d rejections", r.method, r.key, r.query.Encode(), err, resp.body, rejections)
		}
		return resp
	}
	batch := func(keys string) request {
		list := strings.Join(strings.Fields(keys), "</Key></Object><Object><Key>")
		return request{method: http.MethodPost, query: query("delete", ""), body: []byte("<Delete><Object><Key>" + list + "</Key></Object></Delete>")}
	}
	u := &upload{bucket: bucket, key: "upload", size: 100}
	if err := c.site.sendParts(u, node); err != nil {
		return err
	}
	object := expect(0, request{method: http.MethodPut, key: "object"})
	expect(1, request{method: http.MethodPost, key: "object", query: query("uploads", "")})
	expect(0, batch(strings.Repeat("absent ", overdraft)))
	expect(1, request{method: http.MethodDelete, key: "absent"})
	expect(2, batch("absent object object"))
	expect(0, request{method: http.MethodDelete, key: "object", query: query("versionId", object.versionID())})
	expect(0, u.completion())
	return nil
}

// fillWithMetadata fills both kinds of quotas with things that have no data.
func fillWithMetadata(c *call) error {
	if err := overdrawQuota(c); err != nil {
		return err
	}
	return fillEntries(c)
}

// fillEntries fills a quota of bytes with markers and an empty part. An abort must free its entries.
func fillEntries(c *call) error {
	const entries = 120
	bucket, node, err := c.limitedBucket(fmt.Sprint("--size=", entries*limit.EntryBytes))
	if err != nil {
		return err
	}
	expect := func(code string, r request) {
		r.bucket, r.via = bucket, node
		if _, err := c.site.send(r); (codeOf(err) != code || (code == "" && err != nil)) && c.site.calm() {
			c.refute(WrongQuota, "%s %s?%s at the limit of entries returns %v, want %q", r.method, r.key, r.query.Encode(), err, code)
		}
	}
	u, markers, empty := &upload{bucket: bucket, key: "upload"}, entries-2, request{method: http.MethodPut, key: "empty"}
	if err := c.site.sendParts(u, node); err != nil {
		return err
	}
	expect("", request{method: http.MethodPost, query: query("delete", ""),
		body: []byte("<Delete>" + strings.Repeat("<Object><Key>absent</Key></Object>", markers) + "</Delete>")})
	expect("", u.part(1, nil))
	expect("", u.part(1, nil))
	expect(quotaExceeded, u.part(2, nil))
	expect(quotaExceeded, empty)
	expect("", u.abort())
	expect("", empty)
	expect("", empty)
	expect(quotaExceeded, empty)
	return nil
}
