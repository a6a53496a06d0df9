package model

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing/iotest"
	"time"

	"cairn/server/status"
)

// hangUp disconnects in the body of an object or a part, after a stripe has reached the drives.
func hangUp(c *call) error {
	s := c.site
	bucket, err := s.createScratchBucket()
	if err != nil {
		return err
	}
	r := request{method: http.MethodPut, bucket: bucket, key: c.Key, body: content(2 << 20)}
	u := &upload{bucket: bucket, key: c.Key}
	if err := s.sendParts(u, nil); err != nil {
		return err
	}
	if c.choose(2) == 0 {
		r = u.part(2, r.body)
	}
	r.wrapBody = hangingUpAfter(3<<19, time.Second)
	if _, err := s.send(r); err == nil {
		c.refute(WrongResponse, "an upload succeeds without the end of its body")
	}
	_, err = s.send(u.abort())
	return err
}

// hangingUpAfter returns a request.wrapBody that sends some bytes, waits, and closes the connection.
func hangingUpAfter(bytes int64, wait time.Duration) func(io.Reader) io.Reader {
	return func(body io.Reader) io.Reader {
		return io.MultiReader(io.LimitReader(body, bytes), delayReader(wait), iotest.ErrReader(io.ErrClosedPipe))
	}
}

// trickle is a body that is slow until hurry is closed.
type trickle struct {
	body  io.Reader
	hurry <-chan struct{}
}

func (t trickle) Read(p []byte) (int, error) {
	select {
	case <-t.hurry:
	case <-time.After(time.Second):
	}
	return t.body.Read(p[:min(len(p), 32<<10)])
}

// prepareLossOfNode is prepareOutage for a cluster that keeps serving without any one of its nodes.
func (c *call) prepareLossOfNode() (bucket string, err error) {
	s := c.site
	if len(s.machines) < 3 || s.layout.witness || s.damage.dataLost || s.damage.reshaped {
		return "", errSkip
	}
	if _, bucket, err = c.prepareOutage(); err != nil {
		return "", err
	}
	eventually(time.Minute, func() bool {
		var st *status.Status
		if st, err = s.status(); err == nil && !st.Protection.Node && !st.Protection.Zone {
			err = fmt.Errorf("status says: %s", st.Protection.Text)
		}
		return err == nil
	})
	return bucket, err
}

// uploadAcrossRestarts keeps an upload open while the other nodes restart in turn. It ends while the last one is down.
func uploadAcrossRestarts(c *call) error {
	const size = 3 << 20
	s := c.site
	bucket, err := c.prepareLossOfNode()
	if err != nil {
		return err
	}
	gateway, result := oneOf(c, s.machines...), make(chan error, 1)
	slow, hurry := context.WithCancel(context.Background())
	r := request{
		method: http.MethodPut, via: gateway, bucket: bucket, key: c.Key, body: content(size),
		header:   map[string]string{"X-Amz-Storage-Class": oneOf(c, "STANDARD", "STANDARD_IA")},
		wrapBody: func(body io.Reader) io.Reader { return trickle{body, slow.Done()} },
	}
	go func() {
		_, err := s.send(r)
		result <- err
	}()
	waited := true
	for _, m := range filter(s.machines, func(m *machine) bool { return m != gateway }) {
		s.startAndWait()
		if waited = eventually(time.Minute, func() bool { st, err := s.status(); return err == nil && healthy(st) }); !waited {
			break
		}
		m.stop()
		time.Sleep(takeoverTime)
	}
	hurry()
	if err = <-result; err == nil {
		err = gateway.readAndDelete(bucket, c.Key, size)
	}
	if c.count(UpgradeOutage); err != nil {
		c.refute(UpgradeOutage, "an upload across the restarts of the other nodes fails: %v", err)
	}
	if s.startAndWait(); !waited {
		return errors.New("the store has not become healthy between two restarts")
	}
	return nil
}

// uploadAcrossReset resets the connections of a node while shards are on their way.
func uploadAcrossReset(c *call) error {
	s := c.site
	bucket, err := c.prepareLossOfNode()
	if err != nil {
		return err
	}
	victim := c.choose(len(s.machines))
	slowDown, speedUp := s.prepareFault(nodeFaults()["slow-links"], victim)
	reset, endReset := s.prepareFault(nodeFaults()["reset"], victim)
	slowDown()
	gateway, result := oneOf(c, s.machines...), make(chan error, 1)
	go func() { result <- gateway.probe(bucket, c.Key, shardedBytes) }()
	time.Sleep(oneOf(c, 10*time.Millisecond, 50*time.Millisecond, 100*time.Millisecond))
	reset()
	err = <-result
	endReset()
	speedUp()
	if c.count(NoProgress); err != nil {
		c.refute(NoProgress, "after one reset of a node's connections, %v", err)
	}
	return nil
}

// putInOutage checks that an object has redundancy although a node was down during its upload: a drive of another node
// disappears before any repair can begin.
func putInOutage(c *call) error {
	s := c.site
	bucket, err := c.prepareLossOfNode()
	if err != nil {
		return err
	}
	away := oneOf(c, s.machines...)
	d := oneOf(c, slices.DeleteFunc(s.drives(), func(d *disk) bool { return d.machine == away })...)
	size, class := oneOf(c, shardedBytes, 5_000), oneOf(c, "STANDARD_IA", "STANDARD")
	away.stop()
	time.Sleep(takeoverTime)
	_, err = s.send(request{
		method: http.MethodPut, via: d.machine, bucket: bucket, key: c.Key, body: content(size), header: map[string]string{"X-Amz-Storage-Class": class},
	})
	if err != nil {
		c.refute(UpgradeOutage, "while only %s is stopped, a PUT in %s fails: %v", away.name, class, err)
		return err
	}
	s.affect(d)
	d.unplug(uint64(c.Variant))
	away.start()
	if c.count(FalseTolerance); !eventually(time.Minute, func() bool { err = away.readAndDelete(bucket, c.Key, size); return err == nil }) {
		c.refute(FalseTolerance, "an object in %s that was written without %s needs %s: %v", class, away.name, d.mountPoint, err)
	}
	s.endFaults()
	return nil
}

// uploadAcrossRotation has shards on their way for most of the time in which the nodes replace their certificates.
func uploadAcrossRotation(c *call) error {
	const rotationTime = 20 * time.Second
	s := c.site
	bucket, err := c.prepareLossOfNode()
	if err != nil {
		return err
	}
	slowDown, speedUp := s.prepareFault(nodeFaults()["slow-links"], c.choose(len(s.machines)))
	slowDown()
	defer speedUp()
	if err := rotateAuthority(c); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < rotationTime && err == nil; {
		_, err = s.send(request{method: http.MethodPut, bucket: bucket, key: c.Key, body: content(shardedBytes)})
	}
	if c.count(NoProgress); err != nil {
		c.refute(NoProgress, "a PUT fails while the cluster CA is replaced: %v", err)
	}
	return nil
}

// longBytes is the size of an object whose stripes are synced together at its end.
const longBytes = 5_000_000

func putLong(c *call) error { return c.putObject(&version{size: c.ref.uniqueSize(longBytes)}, nil) }

// uploadAcrossPowerCut cuts the power of another node that has written stripes of an upload, but has not synced them.
// The node returns before or after the end of the body. The upload must succeed, and the object must get all its shards.
func uploadAcrossPowerCut(c *call) error {
	s := c.site
	bucket, err := c.prepareLossOfNode()
	if err != nil {
		return err
	}
	pause := oneOf(c, 200*time.Millisecond, 15*time.Second)
	gateway, result := oneOf(c, s.machines...), make(chan error, 1)
	victim := oneOf(c, filter(s.machines, func(m *machine) bool { return m != gateway })...)
	r := request{method: http.MethodPut, via: gateway, bucket: bucket, key: c.Key, body: content(longBytes)}
	r.wrapBody = func(body io.Reader) io.Reader {
		return io.MultiReader(io.LimitReader(body, 7<<19), delayReader(pause), body)
	}
	go func() {
		_, err := s.send(r)
		result <- err
	}()
	time.Sleep(100 * time.Millisecond)
	victim.kill(afterPowerCut)
	if pause > time.Second {
		victim.start()
	}
	err = <-result
	s.startAndWait()
	if c.count(NoProgress); err != nil {
		c.refute(NoProgress, "an upload fails after a power cut of another node: %v", err)
		return nil
	}
	if healthy(s.awaitRepair()) {
		gateway.stop()
		time.Sleep(takeoverTime)
		if err := victim.readAndDelete(bucket, c.Key, longBytes); err != nil {
			c.refute(FalseTolerance, "an object that was uploaded across a power cut needs %s: %v", gateway.name, err)
		}
		s.startAndWait()
	}
	return nil
}
