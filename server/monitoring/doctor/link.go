package doctor

import (
	"crypto/rand"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/server/status"
	"cairn/storage/topology"
)

const (
	roundTrips   = 5
	linkSenders  = 8 // messages in flight
	messageBytes = 512 << 10
	linkTimeMax  = time.Second // no further message is sent after it
)

// FindFault returns advice if two probes of a link fail in a row, and otherwise "".
func FindFault(probe func() topology.LinkState) string {
	if probe() == topology.LinkWorks {
		return ""
	}
	return probe().Advice()
}

// MeasureLink does a Task with a Peer. probe sends a payload to the peer and returns its clock. now is the own clock.
func MeasureLink(t Task, now func() time.Time, probe func(payload []byte) (time.Time, error)) (status.LinkDiagnosis, error) {
	link := status.LinkDiagnosis{To: t.Peer}
	for i := range roundTrips {
		began, own := time.Now(), now()
		other, err := probe(nil)
		if err != nil {
			return link, err
		}
		// The fastest round trip waited least in queues, so it also compares the clocks best.
		if took := time.Since(began); i == 0 || took.Seconds() < link.RoundTripSeconds {
			link.RoundTripSeconds, link.ClockSeconds = took.Seconds(), other.Sub(own.Add(took/2)).Seconds()
		}
	}
	if t.Bytes == 0 {
		return link, nil
	}
	payload := make([]byte, messageBytes)
	_, _ = rand.Read(payload) // never fails
	var senders errgroup.Group
	var claimed, sent atomic.Int64
	began := time.Now()
	for range linkSenders {
		senders.Go(func() error {
			for time.Since(began) < linkTimeMax && claimed.Add(messageBytes) <= t.Bytes {
				if _, err := probe(payload); err != nil {
					return err
				}
				sent.Add(messageBytes)
			}
			return nil
		})
	}
	err := senders.Wait()
	if took := time.Since(began); took > 0 {
		link.Rate = int64(float64(sent.Load()) / took.Seconds())
	}
	return link, err
}
