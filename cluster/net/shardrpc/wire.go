package shardrpc

import (
	"strings"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Limits for one message.
const (
	payloadBytesMax = 12 << 20 // per append
	readBytesMax    = 4 << 20  // per response; longer reads are divided
	batchBytesMax   = 1 << 20  // payloads per batch, unless a single one is larger
	batchMax        = 64       // appends per batch
	inlineBytesMax  = 16 << 10 // payloads up to this size count as small
	removalsMax     = 4096     // chunks per call of Remove
	epochsMax       = 4096     // placement groups per call of SetEpochs
	listPage        = 512      // shards per page of List
)

func toID(id storage.ShardID) *nodepb.ShardID {
	return &nodepb.ShardID{Pg: uint32(id.PG), Chunk: id.Chunk[:], Stripe: uint32(id.Stripe), Index: uint32(id.Index)}
}

func fromID(m *nodepb.ShardID) (id storage.ShardID, err error) {
	if len(m.GetChunk()) != len(id.Chunk) || m.Stripe > 1<<16-1 || m.Index > 1<<8-1 {
		return id, malformed("a shard's id")
	}
	return storage.ShardID{PG: storage.PGID(m.Pg), Chunk: storage.ChunkID(m.Chunk), Stripe: uint16(m.Stripe), Index: uint8(m.Index)}, nil
}

func toHeader(h *storage.ShardHeader) *nodepb.ShardHeader {
	return &nodepb.ShardHeader{
		Id: toID(h.ID), Epoch: uint64(h.Epoch), Bucket: uint64(h.Owner.Bucket), Key: []byte(h.Owner.Key), Write: h.Owner.Write[:],
		K: uint32(h.Layout.Scheme.K), M: uint32(h.Layout.Scheme.M), StripeBytes: uint64(h.Layout.StripeBytes), Length: uint64(h.Layout.Length),
	}
}

func fromHeader(m *nodepb.ShardHeader) (h storage.ShardHeader, err error) {
	if m == nil {
		return h, malformed("no header")
	}
	id, err := fromID(m.Id)
	if err != nil {
		return h, err
	}
	if len(m.Write) != len(h.Owner.Write) || m.K > 1<<8-1 || m.M > 1<<8-1 || m.StripeBytes > 1<<31-1 || m.Length > 1<<62 ||
		len(m.Key) > storage.KeyBytesMax {
		return h, malformed("a shard's header")
	}
	return storage.ShardHeader{
		ID: id, Epoch: storage.Epoch(m.Epoch),
		Owner:  storage.Owner{Bucket: storage.BucketID(m.Bucket), Key: storage.Key(m.Key), Write: storage.WriteID(m.Write)},
		Layout: storage.Layout{Scheme: storage.Scheme{K: uint8(m.K), M: uint8(m.M)}, StripeBytes: int(m.StripeBytes), Length: int64(m.Length)},
	}, nil
}

func fromDrive(b []byte) (d storage.DriveID, err error) {
	if len(b) != len(d) {
		return d, malformed("a drive's id")
	}
	return storage.DriveID(b), nil
}

func malformed(what string) error {
	return errs.New(errs.InvalidArgument, "shardrpc", "", "malformed message: "+what)
}

func toError(err error) *nodepb.Error {
	if err == nil {
		return nil
	}
	return &nodepb.Error{Kind: uint32(errs.KindOf(err)), Op: "shard.append", Detail: validText(err.Error())}
}

func fromError(m *nodepb.Error) error {
	if m == nil {
		return nil
	}
	return &errs.Error{Kind: errs.Kind(m.Kind), Op: m.Op, Subject: m.Subject, Detail: m.Detail}
}

// damaged returns the error for data that was changed on its way between two nodes.
func damaged(what string) error {
	return errs.New(errs.Unavailable, "shardrpc", "", what+" was damaged on its way between two nodes")
}

// validText converts s to a valid protobuf string.
func validText(s string) string { return strings.ToValidUTF8(s[:min(len(s), 1<<10)], "\uFFFD") }

// HeaderToWire returns a header in the form in which nodes send it to each other.
func HeaderToWire(h *storage.ShardHeader) *nodepb.ShardHeader { return toHeader(h) }

// HeaderFromWire is the inverse of HeaderToWire. Error: InvalidArgument.
func HeaderFromWire(m *nodepb.ShardHeader) (storage.ShardHeader, error) { return fromHeader(m) }
