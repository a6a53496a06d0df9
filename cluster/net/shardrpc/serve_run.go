package shardrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"cairn/cluster/net/rpc"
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
		if err != nil || len(head) < runPrefix || (head[0] != runAsked && head[0] != runAskedPlain) {
			return
		}
		req := new(nodepb.ShardReadRequest)
		if req.UnmarshalVT(head[runPrefix:]) != nil || req.Id == nil {
			return
		}
		l.Rest()
		turn <- struct{}{}
		err = s.answerRun(ctx, l, head, req)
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

// answerRun sends the shards that head, which contains req, asks for. An error ends the lane. The caller then requests
// each shard separately and gets the reason.
func (s *Server) answerRun(ctx context.Context, l *rpc.Lane, head []byte, req *nodepb.ShardReadRequest) error {
	count := int(binary.LittleEndian.Uint16(head[1:]))
	if total := count * l.Sealed(int(req.Bytes)); count < 1 || count > runMax || req.Bytes > readBytesMax || total > rpc.LanePayloadBytes {
		return malformed("a run that is too long")
	}
	if head[0] == runAsked {
		return s.sendSealed(ctx, l, append([]byte{runFollows}, head[1:runPrefix]...), req, count)
	}
	if req.Offset != 0 || req.Behind || !req.Unverified {
		return malformed("a run that must be protected")
	}
	if places, release := s.openPlain(l, req, count); places != nil {
		defer release()
		return sendPlain(l, append([]byte{runFollowsPlain}, head[1:]...), places, int(req.Bytes))
	}
	return s.sendSealed(ctx, l, append([]byte{runFollowsSealed}, head[1:]...), req, count)
}

// plainSendsMax limits the runs that a drive sends from its files at the same time. They need no memory, but each needs
// a thread if the drive hangs.
const plainSendsMax = 64

// openPlain returns the places of the shards if they can be sent without protection, and otherwise nil. That is never
// true of a chunk's first stripe: it may contain the recovery copy of the data key, which has no tag, and with which
// recorded traffic could be decrypted later.
func (s *Server) openPlain(l *rpc.Lane, req *nodepb.ShardReadRequest, count int) (places []storage.FilePlace, release func()) {
	id, err := fromID(req.Id)
	if err != nil || id.Stripe == 0 || !l.SendsFiles() {
		return nil, nil
	}
	store, limits, err := s.drive(req.Drive)
	opener, ok := store.(storage.RunOpener)
	if err != nil || !ok {
		return nil, nil
	}
	known, _ := s.plainSends.LoadOrStore(limits, &gate{callsMax: plainSendsMax})
	sends := known.(*gate)
	if !sends.try(0) {
		return nil, nil
	}
	places, closeFiles := opener.OpenRun(id, count, int(req.Bytes))
	if places == nil {
		sends.leave(0)
		return nil, nil
	}
	return places, func() {
		closeFiles()
		sends.leave(0)
	}
}

// sendPlain sends a message with n bytes from each place.
func sendPlain(l *rpc.Lane, head []byte, places []storage.FilePlace, n int) error {
	err := l.Begin(head, len(places)*n)
	for _, place := range places {
		if err == nil {
			err = l.AddFile(place.File, place.Off, n)
		}
	}
	return errors.Join(err, l.Flush())
}

// sendSealed sends a message with count shards, or a refusal if the first one cannot be read.
func (s *Server) sendSealed(ctx context.Context, l *rpc.Lane, head []byte, req *nodepb.ShardReadRequest, count int) error {
	for i := range count {
		if req.Ahead = 0; i == 0 || int(req.Id.Stripe)%storage.RunStripes(int(req.Bytes)) == 0 {
			req.Ahead = uint32(count - 1 - i)
		}
		buf, leave, err := s.load(ctx, req, req.Unverified && i > 0)
		if err == nil && i == 0 {
			err = l.Begin(head, count*l.Sealed(int(req.Bytes)))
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
