//go:build linux

package main

import (
	"fmt"
	"strconv"
	"time"
)

func putsWithEvents(c *client) job {
	bucket := c.newBucket()
	rule := "<NotificationConfiguration><QueueConfiguration><Queue>" + c.store.product.addWebhook(c) +
		"</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
	c.do(request{method: "PUT", path: bucket, query: "notification", document: rule})
	return job{
		op: c.writes(bucket+"/", smallBytes, request{}),
		finish: func(c *client, done int) {
			c.await(5*time.Millisecond, func() { c.require(c.store.events.Load() >= int64(done), "events are missing") })
		},
	}
}

// replicatedPuts writes to a bucket that is replicated to a cairn with one drive. The CPU time of that store is not counted.
func replicatedPuts(size int) workload {
	return func(c *client) job {
		bucket, replica := c.newVersionedBucket(), c.replica()
		if c.err != nil {
			return job{}
		}
		remote := newClient(replica, 0)
		defer remote.disconnect()
		remote.do(request{method: "PUT", path: bucket})
		remote.enableVersioning(bucket)
		c.check(remote.err)
		for _, line := range []string{"replication add " + bucket[1:] + " replica", "replication status --wait"} {
			_, err := cairn{}.admin(c.store, line)
			c.check(err)
		}
		bodies, arrived := c.store.content.objects(size), 0
		return job{
			op: c.writes(bucket+"/", size, request{}),
			finish: func(c *client, done int) {
				defer remote.disconnect()
				for ; arrived < done && remote.err == nil; arrived++ {
					remote.await(10*time.Millisecond, func() { head(remote, bucket+"/"+strconv.Itoa(arrived), bodies.at(arrived)) })
				}
				c.check(remote.err)
			},
		}
	}
}

// replica returns a second store of the same binary, which the first one knows as the site "replica".
func (c *client) replica() *store {
	s := c.store
	if s.replica != nil || c.err != nil {
		return s.replica
	}
	config := s.storeConfig
	config.setup = setup{layout: layouts()[0]}
	config.slot += slots // after those of cairn and its peers
	s.replica, c.err = openStore(s.ctx, config)
	if c.err != nil {
		return nil
	}
	s.cleanups = append(s.cleanups, s.replica.close)
	const addSite = "site add replica --endpoint http://%s --no-tls --access-key %s --secret-key-file -"
	_, c.err = cairn{}.admin(s, fmt.Sprintf(addSite, s.replica.endpoints[0], rootAccessKey))
	return s.replica
}
