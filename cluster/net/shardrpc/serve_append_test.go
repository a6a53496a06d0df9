package shardrpc

import (
	"bytes"
	"io"
	"math"
	"slices"
	"testing"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/storagetest"
)

// bufferedPayloads are payloads in memory. One that begins with a zero counts as damaged.
type bufferedPayloads struct{ *bytes.Reader }

func (b bufferedPayloads) Drop(n int) error {
	_, err := io.CopyN(io.Discard, b, int64(n))
	return err
}

func (b bufferedPayloads) Fill(p []byte) (bool, error) {
	_, err := io.ReadFull(b, p)
	return !bytes.HasPrefix(p, []byte{0}), err
}

// FuzzArrivals checks that the server does not panic and releases all limits, whatever it receives.
func FuzzArrivals(f *testing.F) {
	d := storagetest.NewDrive(1)
	s := NewServer(ServerConfig{Drives: func(storage.DriveID) storage.ShardStore { return d }})
	h, _ := shard(1, 5000)
	header, payload := toHeader(&h), bytes.Repeat([]byte{1}, 5000)
	valid := &nodepb.ShardAppend{Drive: d.ID[:], Header: header, PayloadBytes: 5000}
	for _, appends := range [][]*nodepb.ShardAppend{
		nil,
		{valid, valid},
		{valid, {Drive: d.ID[:], Header: header}},
		{valid, {Drive: d.ID[:], Header: header, PayloadBytes: math.MaxUint32}},
		{valid, {Drive: d.ID[:], PayloadBytes: 5000}},
		{valid, {Header: header, PayloadBytes: 5000}},
		slices.Repeat([]*nodepb.ShardAppend{valid}, batchMax+1),
	} {
		head, err := (&nodepb.ShardAppendBatch{Appends: appends}).MarshalVT()
		testkit.Must(f, err)
		f.Add(head, slices.Repeat(payload, 2))
		f.Add(head, append(slices.Clone(payload), 1))
		f.Add(head, make([]byte, 2*len(payload)))
		f.Add(head[:len(head)/2], payload)
	}
	f.Fuzz(func(t *testing.T, head, payloads []byte) {
		a := &arrivals{of: newAppends(s, nil)}
		if a.take(head, bufferedPayloads{bytes.NewReader(payloads)}) == nil {
			for i := range a.list {
				a.list[i].drop(s)
			}
		}
		if calls, n := s.all.inside(); calls != 0 || n != 0 {
			t.Fatalf("%d calls and %d bytes are kept", calls, n)
		}
	})
}
