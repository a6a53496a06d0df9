package shardrpc

import "time"

// meterInterval is the time between reports about a message that arrives slowly.
const meterInterval = 50 * time.Millisecond

// meter measures how the payloads of a lane's messages arrive. Only the goroutine that reads the lane uses it.
type meter struct {
	// report gets the bytes and the time since the head or the previous report. partial means that more will follow.
	report func(bytes int, during time.Duration, partial bool)

	since       time.Time
	left, bytes int // of the message: not reported yet, and the part of that which has arrived
}

// begin is called when the head of a message has arrived.
func (m *meter) begin(payloadBytes int) { m.since, m.left, m.bytes = time.Now(), payloadBytes, 0 }

// arrived is the function for rpc.Lane.OnPayload.
func (m *meter) arrived(n int) {
	m.bytes = min(m.bytes+n, m.left)
	if during := time.Since(m.since); during >= meterInterval {
		m.report(m.bytes, during, true)
		m.begin(m.left - m.bytes)
	}
}

func (m *meter) end() { m.report(m.left, time.Since(m.since), false) }
