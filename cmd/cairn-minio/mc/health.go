package mc

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"time"

	"cairn/cmd/cairn-minio/client"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
)

const readyPause = 500 * time.Millisecond

func (c *call) probe(p location, endpoint string) error {
	p.server.RetryTimeout = 0
	return p.server.Do(c.ctx, client.Request{Method: "GET", Path: "minio/health/" + endpoint, Anonymous: true})
}

// ready waits without a limit: a health check has its own timeout, and a script expects a ready server afterwards.
func ready(c *call) error {
	p, err := c.parseRemote(c.Words[0])
	if err != nil {
		return err
	}
	endpoint := "cluster"
	if c.Has("cluster-read") {
		endpoint = "cluster/read"
	}
	for last := ""; ; {
		err := c.probe(p, endpoint)
		if err == nil {
			return c.print(fields{"alias": p.alias, "healthy": true}, "Server %s is ready.", p.alias)
		}
		if err.Error() != last {
			last = err.Error()
			terminal.Fprintf(c.Stderr, "mc: waiting for %s: %s\n", p.alias, last)
		}
		if !retry.Sleep(c.ctx, readyPause) {
			return c.ctx.Err()
		}
	}
}

// intFlag returns the value of a flag, or a default.
func (c *call) intFlag(flag string, otherwise int) (int, error) {
	n, err := strconv.Atoi(cmp.Or(c.Value(flag), strconv.Itoa(otherwise)))
	if err != nil || c.Has(flag) && n < 1 {
		return 0, fmt.Errorf("--%s is %q: use a positive number", flag, c.Value(flag))
	}
	return n, nil
}

// ping fails if its last attempt fails.
func ping(c *call) error {
	p, err := c.parseRemote(c.Words[0])
	count, countErr := c.intFlag("count", 0)
	failuresMax, failuresErr := c.intFlag("error-count", 0)
	seconds, secondsErr := c.intFlag("interval", 1)
	if err := errors.Join(err, countErr, failuresErr, secondsErr); err != nil {
		return err
	}
	for n, failures := 1, 0; ; n++ {
		err := c.probe(p, "live")
		if err != nil {
			failures++
			terminal.Fprintf(c.Stderr, "mc: ping %d: %v\n", n, err)
		} else {
			failures = 0
			if err := c.print(fields{"counter": n}, "%d: %s status=ok", n, p.alias); err != nil || c.Has("exit") {
				return err
			}
		}
		if n == count || failures > 0 && failures == failuresMax {
			return err
		}
		if !retry.Sleep(c.ctx, time.Duration(seconds)*time.Second) {
			return c.ctx.Err()
		}
	}
}

// info needs valid keys and a ready server, which is what scripts use it to find out.
func info(c *call) error {
	p, err := c.parseRemote(c.Words[0])
	if err != nil {
		return err
	}
	buckets, err := p.server.Buckets(c.ctx)
	if err == nil {
		err = c.probe(p, "cluster")
	}
	if err != nil {
		return err
	}
	return c.print(fields{"info": fields{"mode": "online", "buckets": fields{"count": len(buckets)}}},
		"Server %s is online. Buckets: %d. For details, run 'cairn status' in its container.", p.alias, len(buckets))
}
