package model

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"
)

// The operations of this file send conflicting requests at the same time. They cover what package linear does not know:
// uploads, buckets and quotas.

// race sends requests concurrently, and returns their errors. The load balancer spreads them over the nodes. In
// most races, the bodies are late, so that all requests have passed their early checks before the first one commits.
func (c *call) race(requests ...request) []error {
	results := make([]error, len(requests))
	delay := draw(c, 0, time.Millisecond, time.Millisecond, time.Millisecond)
	var clients sync.WaitGroup
	for _, i := range c.random.Perm(len(requests)) {
		r, start := requests[i], time.Duration(0)
		if r.bodyDelay = delay; r.body == nil {
			start = draw(c, 0, delay)
		}
		clients.Go(func() {
			time.Sleep(start)
			_, results[i] = c.site.send(r)
		})
	}
	clients.Wait()
	return results
}

// judgeRace refutes a race with a wrong result, unless the site may have lost its writes.
func (c *call) judgeRace(wrong bool, format string, args ...any) {
	if c.excused(WrongRace, "faults have exceeded the promise", !c.site.keepsWritesSince(c.stepBegan)) {
		return
	}
	if c.count(WrongRace); wrong {
		c.refute(WrongRace, format, args...)
	}
}

// raceUploadEnds completes an upload while other clients abort it and add a part.
func raceUploadEnds(c *call) error {
	s := c.site
	bucket, err := s.createScratchBucket()
	if err != nil {
		return err
	}
	u := &upload{bucket: bucket, key: c.Key, size: shardedBytes}
	if err := s.sendParts(u, nil); err != nil {
		return err
	}
	results := c.race(u.completion(), u.abort(), u.part(2, content(5_000)))
	time.Sleep(3 * time.Second) // the abort must not free the data of a completed object
	resp, err := s.send(request{method: http.MethodGet, bucket: bucket, key: u.key})
	completed, exists := results[0] == nil, err == nil
	lost := codeOf(err) == "NoSuchKey" || !exists && s.calm()
	c.judgeRace(completed && lost || exists && (rejected(results[0]) || !bytes.Equal(resp.body, content(u.size))),
		"a completion, an abort and a part return %v, and then a GET returns %d bytes and %v", results, len(resp.body), err)
	return nil
}

// raceBucketDelete writes to an empty bucket while another client deletes it.
func raceBucketDelete(c *call) error {
	bucket, err := c.site.createScratchBucket()
	if err != nil {
		return err
	}
	results := c.race(request{method: http.MethodDelete, bucket: bucket},
		request{method: http.MethodPut, bucket: bucket, key: c.Key, body: content(oneOf(c, 100, 5_000, shardedBytes))})
	_, err = c.site.send(request{method: http.MethodHead, bucket: bucket, key: c.Key})
	c.judgeRace(results[1] == nil && (results[0] == nil || statusOf(err) == http.StatusNotFound),
		"the delete of a bucket and a PUT return %v, and then a HEAD returns %v", results, err)
	return nil
}

// raceForQuota sends more objects or parts than fit into a quota. That is exact only for one node (docs/guides/quotas-and-usage.md).
func raceForQuota(c *call) error {
	const sent = 5
	s, fit, asParts := c.site, 1+c.choose(3), c.choose(2) == 0
	bucket, err := s.createScratchBucket()
	if err != nil {
		return err
	}
	u := &upload{bucket: bucket, key: c.Key}
	if err := errors.Join(s.sendParts(u, nil), c.do("limits set", "--bucket="+bucket, fmt.Sprint("--size=", fit*shardedBytes))); err != nil {
		return err
	}
	node := oneOf(c, s.machines...)
	requests := make([]request, sent)
	for i := range requests {
		if requests[i] = u.part(i+1, content(shardedBytes)).through(node); !asParts {
			requests[i].key, requests[i].query = fmt.Sprint(i), nil
		}
	}
	results := c.race(requests...)
	admitted := len(filter(results, func(err error) bool { return err == nil }))
	c.judgeRace(admitted > fit || admitted == 0 && s.calm(), "%d writes with room for %d return %v", sent, fit, results)
	_, err = s.send(u.abort())
	return err
}
