package metarpc

import (
	"context"
	"encoding/binary"
	"errors"
	"runtime"

	"cairn/cluster/net/rpc"
)

// laneOfProposals is the service of the lanes for proposals. Its server begins with a message of the number 0. Releases
// without the service close the lane instead.
const laneOfProposals = "meta.propose"

// Limits of a lane for proposals.
const (
	pipeHeadBytes    = 16       // number, word, and the length of the body, little endian
	pipeRequestBytes = 16 << 10 // of a body; a larger command would delay the others, and gains little
	pipeDepth        = 256      // messages that wait to be sent; after that, their senders wait
)

// Words of a response.
const (
	bodyIsResult = 0
	bodyIsError  = 1 // nodepb.Error
)

// errPipeEnded is no error of package errs, so that it never counts as a response: the outcome of a command is unknown.
var errPipeEnded = errors.New("the connection for proposals has ended")

// message is a nodepb.ProposeRequest or its response.
type message struct {
	number uint64 // of the call
	word   uint32 // in a request, the milliseconds that its caller waits; in a response, the type of body
	body   []byte
}

// pipe is one end of a lane for proposals. Messages that are ready at the same time share one write.
type pipe struct {
	lane *rpc.Lane
	out  chan message
	ctx  context.Context // ends with the pipe
	end  context.CancelFunc
}

// newPipe returns a pipe that owns the lane, and closes it when ctx or the pipe ends. Its sendAll must be started.
func newPipe(ctx context.Context, lane *rpc.Lane) *pipe {
	p := &pipe{lane: lane, out: make(chan message, pipeDepth)}
	p.ctx, p.end = context.WithCancel(ctx)
	context.AfterFunc(p.ctx, lane.Close)
	return p
}

// send queues a message, unless ctx or the pipe ends first.
func (p *pipe) send(ctx context.Context, m message) {
	select {
	case p.out <- m:
	case <-p.ctx.Done():
	case <-ctx.Done():
	}
}

// sendAll writes the queued messages until the pipe ends. It ends the pipe if a write fails.
func (p *pipe) sendAll() {
	defer p.end()
	for {
		select {
		case first := <-p.out:
			runtime.Gosched() // a goroutine that was woken runs next, ahead of the senders that could share its write
			err := p.write(first)
			for left := len(p.out); left > 0 && err == nil; left-- {
				err = p.write(<-p.out)
			}
			if errors.Join(err, p.lane.Flush()) != nil {
				return
			}
		case <-p.ctx.Done():
			return
		}
	}
}

func (p *pipe) write(m message) error {
	var head [pipeHeadBytes]byte
	binary.LittleEndian.PutUint64(head[:], m.number)
	binary.LittleEndian.PutUint32(head[8:], m.word)
	binary.LittleEndian.PutUint32(head[12:], uint32(len(m.body)))
	return p.lane.Write(head[:], m.body)
}

// receive returns the next message. ok is false if the lane has failed, or the message is damaged or too long.
func (p *pipe) receive(bodyBytesMax uint32) (m message, ok bool) {
	head, err := p.lane.Next()
	if err != nil || len(head) != pipeHeadBytes {
		return m, false
	}
	m.number = binary.LittleEndian.Uint64(head)
	m.word = binary.LittleEndian.Uint32(head[8:])
	n := binary.LittleEndian.Uint32(head[12:])
	if n > bodyBytesMax {
		return m, false
	}
	m.body = make([]byte, n)
	sound, err := p.lane.Fill(m.body)
	return m, sound && err == nil
}
