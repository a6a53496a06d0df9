package shardrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"cairn/cluster/rpc"
	"cairn/proto/nodepb"
	"cairn/storage"
)

// serveRuns sends runs on a lane, one shard after the other, as fast as the caller accepts them. It keeps only one
// shard in memory.
func (s *Server) serveRuns(l *rpc.Lane) {
	if errors.Join(l.Write([]byte{runsKnown}), l.Flush()) != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	turn := make(chan struct{}, 1) // its holder sends a response or ends the lane
	go s.stopRuns(ctx, l, turn)
	for {
		head, err := l.Next()
		if err != nil || len(head) < runPrefix || head[0] != runAsked {
			return
		}
		req := new(nodepb.ShardReadRequest)
		if req.UnmarshalVT(head[runPrefix:]) != nil || req.Id == nil {
			return
		}
		l.Rest()
		turn <- struct{}{}
		err = s.answerRun(ctx, l, req, int(binary.LittleEndian.Uint16(head[1:])))
		<-turn
		if err != nil {
			return
		}
	}
}

// stopRuns ends the lane when the node stops, after the current response is complete or after stopWait.
func (s *Server) stopRuns(ctx context.Context, l *rpc.Lane, turn chan struct{}) {
	select {
	case <-ctx.Done():
		return
	case <-s.closing:
	case <-s.cfg.Draining:
	}
	select {
	case <-ctx.Done():
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-time.After(stopWait):
	}
	l.Close()
}

// answerRun sends count shards. An error ends the lane. The caller then requests each shard separately and gets the
// reason.
func (s *Server) answerRun(ctx context.Context, l *rpc.Lane, req *nodepb.ShardReadRequest, count int) error {
	if total := count * l.Sealed(int(req.Bytes)); count < 1 || count > runMax || req.Bytes > readBytesMax || total > rpc.LanePayloadBytes {
		return malformed("a run that is too long")
	}
	for i := range count {
		if req.Ahead = 0; i == 0 || int(req.Id.Stripe)%storage.RunStripes(int(req.Bytes)) == 0 {
			req.Ahead = uint32(count - 1 - i)
		}
		buf, leave, err := s.load(ctx, req, req.Unverified && i > 0)
		if err == nil && i == 0 {
			err = l.Begin(binary.LittleEndian.AppendUint16([]byte{runFollows}, uint16(count)), count*l.Sealed(int(req.Bytes)))
		} else if i == 0 {
			return errors.Join(l.Write([]byte{runRefused}), l.Flush())
		}
		if buf != nil && err == nil {
			err = l.Add(*buf)
		}
		if buf != nil {
			s.pool.Put(buf)
			leave()
		}
		if err != nil {
			_ = l.Flush()
			return err
		}
		req.Id.Stripe++
	}
	return l.Flush()
}
