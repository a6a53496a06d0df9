package model

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"cairn/storage"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/memfs"
)

// The operations of this file hold one activity in its middle while another one runs. Chance rarely does that, because
// a request takes no simulated time.

// burstAcrossResets loses responses between nodes again and again. The nodes repeat their requests, but no write may
// take effect twice.
func burstAcrossResets(c *call) error {
	s := c.site
	if !s.layout.cluster {
		return errSkip
	}
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	if err := s.setVersioning(bucket, "Enabled"); err != nil {
		return err
	}
	s.bursts = burstHistory{linear.NewRecorder(), bucket, c.stepBegan}
	for n := range s.machines {
		slowDown, end := s.prepareFault(nodeFaults()["slow-links"], n)
		reset, _ := s.prepareFault(nodeFaults()["reset"], n)
		slowDown()
		done := make(chan struct{})
		go func() {
			defer close(done)
			for range 6 {
				time.Sleep(330 * time.Millisecond)
				reset()
			}
		}()
		s.runBurst(linear.Workload{Clients: 6, Ops: 20, Seed: c.random.Uint64(), Pause: 50 * time.Millisecond})
		<-done
		end()
	}
	time.Sleep(takeoverTime)
	byKey, err := s.listVersions(bucket)
	for _, entries := range byKey {
		for i, e := range entries {
			if !e.marker() && slices.ContainsFunc(entries[:i], func(newer entry) bool { return newer.ETag == e.ETag }) {
				c.violate(NotLinearizable, "one PUT has created two versions with the ETag of %+v", e)
			}
		}
	}
	return err
}

// readAtIsolatedNodes isolates each node in turn, and so every leader. It must not serve what the others have replaced.
func readAtIsolatedNodes(c *call) error {
	s := c.site
	bucket, err := c.prepareLossOfNode()
	if err != nil {
		return err
	}
	for n, m := range s.machines {
		isolate, end := s.prepareFault(nodeFaults()["isolation"], n)
		isolate()
		write := request{method: http.MethodPut, via: s.machines[(n+1)%len(s.machines)], bucket: bucket, key: c.Key, body: content(100 + n)}
		if eventually(startTimeout, func() bool { _, err = s.send(write); return err == nil }) {
			resp, err := s.send(request{method: http.MethodGet, via: m, bucket: bucket, key: c.Key})
			c.judgeRace(codeOf(err) == "NoSuchKey" || err == nil && !bytes.Equal(resp.body, write.body), "the isolated node %s serves an old state (%v)", m.name, err)
		}
		end()
	}
	return err
}

// deleteDuringDownload deletes an object of two chunks while a client has stopped reading it.
func deleteDuringDownload(c *call) error {
	s, data := c.site, content(storage.ChunkBytesMax+shardedBytes)
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	if _, err := s.send(request{method: http.MethodPut, bucket: bucket, key: c.Key, body: data}); err != nil {
		return err
	}
	first := c.random.IntN(storage.ChunkBytesMax / 2)
	resp, readErr := s.send(request{
		method: http.MethodGet, bucket: bucket, key: c.Key, header: map[string]string{"Range": fmt.Sprintf("bytes=%d-", first)},
		afterHeader: func() {
			_, err = s.send(request{method: http.MethodDelete, bucket: bucket, key: c.Key})
			time.Sleep(requestTimeout * 3 / 4)
		},
	})
	c.judgeRace(!bytes.Equal(resp.body, data[first:]), "the download of an object that is deleted meanwhile returns %d bytes and %v", len(resp.body), readErr)
	return err
}

// raceTransition replaces and deletes objects while a lifecycle rule is reading them from slow drives.
func raceTransition(c *call) error {
	const objects, readTime = 4, 400 * time.Millisecond
	s := c.site
	_, bucket, err := c.prepareOutage()
	if err != nil {
		return err
	}
	send := func(method string, n int, body []byte) {
		_, sendErr := s.send(request{method: method, bucket: bucket, key: fmt.Sprint(n), body: body})
		err = errors.Join(err, sendErr)
	}
	for n := range objects {
		send(http.MethodPut, n, content(shardedBytes))
	}
	rule := exactRule{action: moveCurrent, days: 1, class: "GLACIER_IR"}
	err = errors.Join(err, s.configureBucket(bucket, "lifecycle", element("LifecycleConfiguration", rule.document())))
	for _, d := range s.drives() {
		d.inject(memfs.Fault{Ops: memfs.OpRead, Path: ".extent", Delay: readTime})
	}
	time.Sleep(time.Until(time.Now().Truncate(lifecycleDay).Add(2*lifecycleDay + readTime/2)))
	replacement := content(shardedBytes + 1)[:shardedBytes]
	for n := 0; n < objects; n += 2 {
		send(http.MethodPut, n, replacement)
		send(http.MethodDelete, n+1, nil)
		time.Sleep(2 * readTime)
	}
	s.endFaults()
	time.Sleep(lifecycleDay / 2)
	for n := 0; n < objects && err == nil; n++ {
		resp, err := s.send(request{method: http.MethodGet, bucket: bucket, key: fmt.Sprint(n)})
		c.judgeRace(n%2 == 0 && !bytes.Equal(resp.body, replacement) || n%2 == 1 && codeOf(err) != "NoSuchKey", "a transition has undone the change of object %d (%v)", n, err)
	}
	return err
}
