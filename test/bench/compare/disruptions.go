//go:build linux

package main

import (
	"os"
	"syscall"
	"time"
)

// noticeTime is how long both servers may take to notice that a zone is lost.
const noticeTime = 6 * time.Second

func restarts(*client) job {
	return starts(func(c *client) { c.check(c.store.stop(0, syscall.SIGTERM)) })
}

func firstStarts(*client) job {
	return starts(func(c *client) {
		c.check(c.store.stop(0, os.Kill))
		c.check(c.store.erase())
	})
}

// starts measures the time until every node has stored and returned an object.
func starts(stop func(c *client)) job {
	return job{batch: 1, before: stop, op: func(c *client, _ int) { c.store.start(c) }}
}

// degradedGets reads objects after the loss of a zone. The first such row stores those of all sizes, while the zone is still there.
func degradedGets(size int, sizes []int) workload {
	return func(c *client) job {
		c.fixture("lost zone", func() string {
			c.store.settle(c) // it may just have restarted
			for _, size := range sizes {
				c.fill(size, readable(size), request{})
			}
			c.check(c.store.loseZone())
			time.Sleep(noticeTime)
			return ""
		})
		return gets(size, request{}, request{})(c)
	}
}
