package model

import (
	"fmt"
	"time"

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
	if err := c.do("limits set", subject, fmt.Sprint("--size=", used+size-lacks)); err != nil {
		return err
	}
	err = c.putObject(&version{size: size}, nil)
	if lacks == 0 && codeOf(err) == quotaExceeded || lacks == 1 && !replaces && err == nil {
		c.refute(WrongQuota, "a write of %d bytes with room for %d returns %v", size, size-lacks, err)
	}
	return err
}
