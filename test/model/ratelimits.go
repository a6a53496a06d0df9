package model

import (
	"fmt"
	"net/http"
	"time"
)

// exceedRateLimit limits the reads of a bucket, and sends too many. Other operations expect their reads to succeed, so
// the limit must neither stay nor reach another site.
func exceedRateLimit(c *call) error {
	const rate, requests = 1, 40
	if len(c.sites) > 1 || !c.site.mayReshape() {
		return errSkip
	}
	time.Sleep(15 * time.Second) // nodes avoid a coordinator for a while after it has failed
	subject := oneOf(c, "--bucket="+c.Bucket, "--account=root")
	defer eventually(time.Minute, func() bool { return c.do("limits set", subject, "--read-requests=none") == nil })
	if err := c.do("limits set", subject, fmt.Sprint("--read-requests=", rate)); err != nil {
		return err
	}
	began, served := time.Now(), 0
	for range requests {
		_, err := c.site.send(request{method: http.MethodGet, bucket: c.Bucket, query: query("versioning", "")})
		if err == nil {
			served++
		} else if codeOf(err) != "SlowDown" {
			return err
		}
	}
	if took := time.Since(began); served == 0 || float64(served) > rate*(took.Seconds()+1)+float64(len(c.site.machines)) {
		c.refute(WrongRate, "%d of %d requests were served in %v, with a limit of %d per second", served, requests, took, rate)
	}
	return nil
}
