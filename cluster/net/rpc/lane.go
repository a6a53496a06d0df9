package rpc

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/codec/widegcm"
)

// Limits of a lane.
const (
	// LanePieceBytes is the size of the pieces in which a payload is protected. A piece stays in the processor's nearest
	// caches.
	LanePieceBytes = 64 << 10
	LaneHeadBytes  = 160 << 10 // maximum size of a message's head
	// LanePayloadBytes is the maximum size of the data after a head.
	LanePayloadBytes = 32 << 20

	laneBuffer   = 6 * (LanePieceBytes + 16) // size of one read or write: at least a shard of 3+3
	laneGlance   = 16 << 10                  // size of a read where a head is expected: a small message arrives with it
	lanePrefix   = 8
	laneStall    = 5 * time.Second // how long a message may make no progress
	laneProgress = 4 << 10         // fewer bytes within laneStall are no progress
	laneIdle     = 5 * time.Minute // after which a node that was called closes a lane without messages; callers do so sooner
)

// Lane is a connection for payloads between two nodes. A message has a head and payloads, which are sent directly from
// their place in memory and decrypted directly into their place at the other end. A lane begins like every other
// connection, with TLS and greetings. Then both ends stop using HTTP/2 and TLS records, and protect larger pieces with
// keys from the same handshake (see sealer).
//
// A message is
//
//	4 bytes  length of the head, little endian
//	4 bytes  length of what follows the head, including its protection
//	head     one piece, at most LaneHeadBytes
//	payloads each in pieces of LanePieceBytes, the last one shorter
//
// The division into payloads follows from the head, which both ends understand. A head may also announce payloads
// without any protection: see AddFile.
//
// Only one goroutine may read, and only one at a time may write. A message without a head is a sign of life. The caller
// asks for one with one, and Next handles both.
type Lane struct {
	Peer Peer
	// OnPayload, if not nil, is called by the reading goroutine whenever bytes of a payload arrive. It must not block.
	OnPayload func(bytes int)

	conn  net.Conn // below TLS
	admit func() error
	in    sealer
	out   sealer

	buf      []byte  // data that was read and not taken yet: [from:to)
	inbox    *[]byte // buf, from buffers
	from, to int
	left     int       // bytes of the message's payloads, including protection, that are not taken yet
	hurried  bool      // a read deadline is set
	until    time.Time // see Until
	rested   time.Time
	head     []byte // of the message, reused

	turn    chan struct{} // to write: filled by the goroutine that has a box or gives a sign of life
	window  sendWindow    // for everything but signs of life
	sign    atomic.Bool   // a sign of life is due
	writing []byte        // data in box that is not flushed yet
	box     *[]byte       // from buffers, while something is being written
	buffers *sync.Pool

	files       fileSender  // nil if the connection cannot send files
	sendingFile atomic.Bool // AddFile is in progress

	heard  atomic.Int64 // when data last arrived, by the client's clock; 0 at the called end
	closed atomic.Bool
	done   func() // called once, at the end
	watch  *laneWatch
}

// NewLane turns a connection into a lane. secrets are those of both directions, or nil without TLS. dialled means that
// this end made the call. The lane uses only the standard library's AES-GCM.
func NewLane(conn net.Conn, secrets []byte, dialled bool) (*Lane, error) {
	return newLane(conn, secrets, dialled, nil)
}

func newLane(conn net.Conn, secrets []byte, dialled bool, wide *widegcm.Guard) (*Lane, error) {
	l := &Lane{conn: conn, buffers: &sync.Pool{}, in: sealer{wide: wide}, out: sealer{wide: wide}}
	l.turn, l.window = make(chan struct{}, 1), newSendWindow(sendQueueOf(conn))
	l.files, _ = l.window.queue.(fileSender)
	var there, back []byte
	if secrets != nil {
		there, back = secrets[:secretBytes], secrets[secretBytes:]
	}
	if !dialled {
		there, back = back, there
	}
	if err := l.out.begin(there); err != nil {
		return nil, err
	}
	if err := l.in.begin(back); err != nil {
		return nil, err
	}
	return l, nil
}

// laneOver turns a connection into a lane after its greetings. conn is raw, or TLS over it.
func laneOver(raw, conn net.Conn, dialled bool, wide *widegcm.Guard) (*Lane, error) {
	if a, ok := conn.(*abrupt); ok {
		conn = a.Conn
	}
	var secrets []byte
	if tc, ok := conn.(*tls.Conn); ok {
		var err error
		if secrets, err = laneSecrets(tc); err != nil {
			return nil, err
		}
	}
	return newLane(raw, secrets, dialled, wide)
}

// Close closes the lane. Goroutines that read or write get an error.
func (l *Lane) Close() {
	if l.closed.Swap(true) {
		return
	}
	if l.sendingFile.Load() {
		l.files.shutdown() // the sender has its own descriptor, and may be waiting for a disk
	}
	_ = l.conn.Close()
	if l.done != nil {
		l.done()
	}
}

// Next waits for a message and returns its head, which is valid until the next call. io.EOF: the other end closed the
// lane between two messages. All payloads of the previous message must have been taken or dropped.
func (l *Lane) Next() ([]byte, error) {
	for {
		head, err := l.next()
		if err != nil || len(head) > 0 {
			return head, err
		}
		if l.watch == nil { // only the called end responds; the caller needs nothing but the message that has arrived
			l.giveSign()
		}
	}
}

// giveSign sends a sign of life, or lets the goroutine that is writing now do so.
func (l *Lane) giveSign() {
	l.sign.Store(true)
	l.sendSign()
}

func (l *Lane) sendSign() {
	for l.sign.Load() {
		select {
		case l.turn <- struct{}{}:
		default:
			return
		}
		l.sign.Store(false)
		var room [lanePrefix + sealBytesMax]byte
		sealed, err := l.out.seal(room[:lanePrefix], nil, room[:lanePrefix])
		if err == nil {
			err = l.write(sealed)
		}
		<-l.turn
		if err != nil {
			l.Close()
		}
	}
}

// Until sets when reads give up, including reads of heads, until it is called again. Without it, a head may take any
// time.
func (l *Lane) Until(t time.Time) { l.until = t }

// await waits for the beginning of a message.
func (l *Lane) await() error {
	if !l.until.IsZero() {
		return l.hurry(lanePrefix, laneGlance)
	}
	if err := l.rest(); err != nil {
		return err
	}
	return l.fill(lanePrefix, laneGlance)
}

// next is Next for any message, including signs of life.
func (l *Lane) next() ([]byte, error) {
	if l.left != 0 {
		return nil, errMisread
	}
	if err := l.await(); err != nil {
		return nil, err
	}
	prefix := l.buf[l.from : l.from+lanePrefix]
	n, rest := int(binary.LittleEndian.Uint32(prefix)), int(binary.LittleEndian.Uint32(prefix[4:]))
	if n == 0 && rest != 0 || n > LaneHeadBytes || rest > LanePayloadBytes+LanePayloadBytes/LanePieceBytes*64 {
		return nil, errs.New(errs.Unavailable, "rpc.lane", string(l.Peer.Node), "a message was damaged on its way between two nodes")
	}
	whole := lanePrefix + n + l.in.overhead()
	if err := l.hurry(whole, whole); err != nil {
		return nil, err
	}
	if cap(l.head) < n {
		l.head = make([]byte, n, 2*n)
	}
	l.head = l.head[:n]
	at := l.buf[l.from : l.from+whole]
	if sound, err := l.in.open(l.head, at[lanePrefix:], at[:lanePrefix]); err != nil || !sound {
		return nil, errs.Wrap(errs.Unavailable, "rpc.lane", string(l.Peer.Node), errors.Join(err, errors.New("a message was damaged on its way between two nodes")))
	}
	l.from += whole
	if l.left = rest; rest > len(l.buf)-l.from {
		l.to, l.from = copy(l.buf, l.buf[l.from:l.to]), 0 // so that whole pieces fit into the buffer
	}
	if l.admit != nil {
		return l.head, l.admit()
	}
	return l.head, nil
}

var errMisread = errs.New(errs.InvalidArgument, "rpc.lane", "", "malformed message: its payloads are not as long as its head says")

// Await waits for the next piece of a payload, of n bytes. After that, Take does not wait.
func (l *Lane) Await(n int) error {
	n += l.in.overhead()
	if n > l.left {
		return errMisread
	}
	return l.hurry(n, l.left)
}

// Take decrypts the next piece, for which Await was called, into its place. It reports whether the piece is what was
// sent. If it is not, the place may contain anything.
func (l *Lane) Take(place []byte) (sound bool, err error) {
	n := len(place) + l.in.overhead()
	sound, err = l.in.open(place, l.buf[l.from:l.from+n], nil)
	l.from, l.left = l.from+n, l.left-n
	return sound, err
}

// drop skips the next piece.
func (l *Lane) drop(n int) error {
	n += l.in.overhead()
	l.from, l.left = l.from+n, l.left-n
	return l.in.step()
}

// Fill reads the next payload into its place, and reports whether it is what was sent.
func (l *Lane) Fill(place []byte) (sound bool, err error) {
	for sound = true; len(place) > 0; {
		n := min(len(place), LanePieceBytes)
		if err := l.Await(n); err != nil {
			return false, err
		}
		ok, err := l.Take(place[:n])
		if err != nil {
			return false, err
		}
		sound, place = sound && ok, place[n:]
	}
	return sound, nil
}

// Drop skips the next payload, of n bytes.
func (l *Lane) Drop(n int) error {
	for n > 0 {
		piece := min(n, LanePieceBytes)
		if err := l.Await(piece); err != nil {
			return err
		}
		if err := l.drop(piece); err != nil {
			return err
		}
		n -= piece
	}
	return nil
}

// rest prepares for a wait that may be long.
func (l *Lane) rest() error {
	var until time.Time
	if l.watch == nil { // at the called end
		now := time.Now()
		if !l.hurried && now.Sub(l.rested) < laneIdle/4 {
			return nil
		}
		l.rested, until = now, now.Add(laneIdle)
	} else if !l.hurried {
		return nil
	}
	l.hurried = false
	return l.conn.SetReadDeadline(until)
}

// buffer returns a buffer with a capacity of laneBuffer bytes and length 0.
func (l *Lane) buffer() *[]byte {
	if b, ok := l.buffers.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, laneBuffer)
	return &b
}

// Rest releases the memory for reading until something is read again. It reports whether it did so: that is possible
// only if all received data was taken.
func (l *Lane) Rest() bool {
	if l.from != l.to || l.left != 0 {
		return false
	}
	if l.inbox != nil {
		l.buffers.Put(l.inbox)
		l.inbox, l.buf = nil, nil
	}
	return true
}

// hurry is fill within a message: a message that has begun must continue in time.
func (l *Lane) hurry(n, most int) error {
	if l.to-l.from >= n {
		return nil
	}
	l.hurried = true
	for {
		until, had := l.until, l.to-l.from
		if until.IsZero() {
			until = time.Now().Add(laneStall)
		}
		if err := l.conn.SetReadDeadline(until); err != nil {
			return err
		}
		err := l.fill(n, most)
		if err == io.EOF {
			return io.ErrUnexpectedEOF
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || !l.until.IsZero() || l.to-l.from < had+laneProgress {
			return err
		}
	}
}

// fill reads until n bytes are available, but no more than most.
func (l *Lane) fill(n, most int) error {
	if l.inbox == nil {
		l.inbox = l.buffer()
		l.buf = (*l.inbox)[:laneBuffer]
	}
	if l.from == l.to {
		l.from, l.to = 0, 0
	} else if len(l.buf)-l.from < n {
		l.to, l.from = copy(l.buf, l.buf[l.from:l.to]), 0
	}
	for l.to-l.from < n {
		got, err := l.receive(l.buf[l.to:min(len(l.buf), l.from+most)])
		if l.to += got; err != nil && l.to-l.from < n {
			if err == io.EOF && l.to > l.from {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// receive reads from the connection, and records that something has arrived.
func (l *Lane) receive(p []byte) (int, error) {
	got, err := l.conn.Read(p)
	if got > 0 && l.watch != nil {
		l.heard.Store(l.watch.clock())
	}
	if got > 0 && l.left > 0 && l.OnPayload != nil {
		l.OnPayload(got)
	}
	return got, err
}

// Write adds a message, whose head must not be empty, to what Flush sends. The payloads may be reused when it returns.
// After an error, the lane can no longer be used.
func (l *Lane) Write(head []byte, payloads ...[]byte) error {
	rest := 0
	for _, p := range payloads {
		rest += l.Sealed(len(p))
	}
	if err := l.Begin(head, rest); err != nil {
		return err
	}
	for _, p := range payloads {
		if err := l.Add(p); err != nil {
			return err
		}
	}
	return nil
}

// Sealed returns the length of a payload of n bytes, including its protection.
func (l *Lane) Sealed(n int) int { return n + (n+LanePieceBytes-1)/LanePieceBytes*l.out.overhead() }

// Begin is Write for a message whose payloads are then passed to Add, one after the other. rest is their total length,
// each as returned by Sealed.
func (l *Lane) Begin(head []byte, rest int) error {
	if l.box == nil {
		l.turn <- struct{}{} // until Flush
		l.box = l.buffer()
		l.writing = *l.box
	}
	if err := l.room(lanePrefix + len(head) + l.out.overhead()); err != nil {
		return err
	}
	at := len(l.writing)
	l.writing = binary.LittleEndian.AppendUint32(l.writing, uint32(len(head)))
	l.writing = binary.LittleEndian.AppendUint32(l.writing, uint32(rest))
	sealed, err := l.out.seal(l.writing, head, l.writing[at:])
	if err != nil {
		return err
	}
	l.writing = sealed
	return nil
}

// Add adds the next payload of a message. The payload may be reused when it returns.
func (l *Lane) Add(p []byte) error {
	for len(p) > 0 {
		n := min(len(p), LanePieceBytes)
		if err := l.room(n + l.out.overhead()); err != nil {
			return err
		}
		sealed, err := l.out.seal(l.writing, p[:n], nil)
		if err != nil {
			return err
		}
		l.writing, p = sealed, p[n:]
	}
	return nil
}

// room sends the data that was written if n more bytes do not fit after it.
func (l *Lane) room(n int) error {
	if len(l.writing)+n <= cap(l.writing) {
		return nil
	}
	return l.send()
}

func (l *Lane) send() error {
	if l.watch != nil {
		l.watch.arm() // first, because the window may wait for a silent node
	}
	rest := l.writing
	l.writing = l.writing[:0]
	for len(rest) > 0 {
		n, err := l.window.admit(len(rest))
		if err == nil {
			err = l.write(rest[:n])
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

func (l *Lane) write(p []byte) error {
	return l.persist(func() (int, error) {
		n, err := l.conn.Write(p)
		p = p[n:]
		return n, err
	})
}

// persist repeats a write that has missed its deadline, and fails if it makes no progress for laneStall. It tries
// several times within that period, because the kernel wakes a writer only when a large part of its buffer is free.
func (l *Lane) persist(writeRest func() (int, error)) error {
	const attempts = 10
	for stalled, written := 0, 0; ; {
		if err := l.conn.SetWriteDeadline(time.Now().Add(laneStall / attempts)); err != nil {
			return err
		}
		n, err := writeRest()
		if stalled, written = stalled+1, written+n; written >= laneProgress {
			stalled, written = 0, 0
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || stalled == attempts {
			return err
		}
	}
}

// Flush sends the data that was written.
func (l *Lane) Flush() error {
	err := l.send()
	if l.box != nil {
		l.buffers.Put(l.box)
		l.box, l.writing = nil, nil
		<-l.turn
		l.sendSign() // if one was requested in the meantime
	}
	return err
}
