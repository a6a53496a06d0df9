package shardrpc

import (
	"time"

	"google.golang.org/grpc/mem"

	"cairn/proto/nodepb"
)

// outgoing is a batch of appends to send.
type outgoing struct {
	timeout   time.Duration // for the drive
	calls     []*appendCall
	marshaled bool
}

// abandon takes the payloads back if they were never passed to the transport.
func (o *outgoing) abandon() {
	if !o.marshaled {
		for _, c := range o.calls {
			c.Put(nil)
		}
	}
}

// UnmarshalFrame is required by rpc.Payload. The client never receives this message.
func (o *outgoing) UnmarshalFrame(mem.BufferSlice) error {
	return malformed("a response instead of a request")
}

// batch returns the head of the message.
func (o *outgoing) batch() *nodepb.ShardAppendBatch {
	batch := &nodepb.ShardAppendBatch{Appends: make([]*nodepb.ShardAppend, len(o.calls))}
	for i, c := range o.calls {
		batch.Appends[i] = &nodepb.ShardAppend{
			Number: c.number, Drive: c.store.drive[:], Header: toHeader(&c.header), PayloadBytes: uint32(len(c.payload)),
			TimeoutMs: uint32(max(1, o.timeout.Milliseconds())), Behind: c.store.behind, Deferred: c.header.Deferred,
		}
	}
	return batch
}

// MarshalFrame implements rpc.Payload.
func (o *outgoing) MarshalFrame() (mem.BufferSlice, error) {
	batch, inline := o.batch(), 0
	for i, c := range o.calls {
		batch.Appends[i].PayloadCrc = checksum(c.payload)
		if len(c.payload) <= inlineBytesMax {
			inline += len(c.payload)
		}
	}
	head := prefixBytes + batch.SizeVT()
	frame := make([]byte, head, head+inline)
	if _, err := batch.MarshalToSizedBufferVT(frame[prefixBytes:]); err != nil {
		return nil, err
	}
	putPrefix(frame, head-prefixBytes)
	o.marshaled = true
	var out mem.BufferSlice
	from := 0 // start of the part of frame that is not in out yet
	for _, c := range o.calls {
		if len(c.payload) <= inlineBytesMax {
			frame = append(frame, c.payload...)
			c.Put(nil)
			continue
		}
		if from < len(frame) {
			out, from = append(out, mem.SliceBuffer(frame[from:])), len(frame)
		}
		out = append(out, mem.NewBuffer(&c.payload, c))
	}
	if from < len(frame) {
		out = append(out, mem.SliceBuffer(frame[from:]))
	}
	return out, nil
}
