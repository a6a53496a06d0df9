package checker

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/cluster/net/shardrpc"
	"cairn/proto/nodepb"
	"cairn/server/recovery/verify"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

// scanPage is how many frames are sent to another node in one message.
const scanPage = 256

// ServeScan sends the frames of a local drive to the checker of another node.
func ServeScan(drives []*drive.Drive, req *nodepb.ScanRequest, stream nodepb.Status_ScanServer) error {
	for _, d := range drives {
		if id := d.ID(); string(id[:]) == string(req.Drive) {
			return sendScan(stream, req.From, scanner(d))
		}
	}
	return errs.New(errs.DriveFailed, "scan", "", "the drive is not open on this node")
}

func sendScan(stream nodepb.Status_ScanServer, from uint64, scan func(context.Context, uint64, func(verify.Frame) error) error) error {
	page := &nodepb.ScanPage{}
	err := scan(stream.Context(), from, func(f verify.Frame) error {
		row := &nodepb.ScanFrame{Header: shardrpc.HeaderToWire(&f.Header), Bytes: uint32(f.Bytes), Where: f.Where, Next: f.Next}
		if f.Err != nil {
			row.Error = &nodepb.Error{Kind: uint32(errs.KindOf(f.Err)), Detail: f.Err.Error()}
		}
		if page.Frames = append(page.Frames, row); len(page.Frames) < scanPage {
			return nil
		}
		full := page
		page = &nodepb.ScanPage{}
		return stream.Send(full)
	})
	if err == nil && len(page.Frames) > 0 {
		err = stream.Send(page)
	}
	return err
}

// remoteScanner returns a function that reads the frames of another node's drive.
func (c *Checker) remoteScanner(at topology.NodeID, id storage.DriveID) func(context.Context, uint64, func(verify.Frame) error) error {
	return func(ctx context.Context, from uint64, fn func(verify.Frame) error) error {
		ctx, cancel := context.WithCancel(ctx) // fn may end the scan early
		defer cancel()
		conn, err := c.Peers.Conn(at, rpc.Bulk)
		if err != nil {
			return err
		}
		stream, err := nodepb.NewStatusClient(conn).Scan(ctx, &nodepb.ScanRequest{Drive: id[:], From: from})
		if err != nil {
			return err
		}
		for {
			page, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			for _, row := range page.Frames {
				f := verify.Frame{Bytes: int(row.Bytes), Where: row.Where, Next: row.Next}
				if f.Header, err = shardrpc.HeaderFromWire(row.Header); err != nil {
					return err
				}
				if e := row.Error; e != nil {
					f.Err = errs.New(errs.Kind(e.Kind), "", "", e.Detail)
				}
				if err := fn(f); err != nil {
					return err
				}
			}
		}
	}
}

// remoteDrives returns the reachable drives of the other nodes for the checker.
func (c *Checker) remoteDrives() (out []verify.Drive) {
	for _, d := range c.Controller.Topology().SortedDrives() {
		if d.Node == c.Self {
			continue
		}
		if store := c.Store(d.ID); store != nil && d.State == topology.DriveActive {
			out = append(out, verify.Drive{ID: d.ID, Path: string(d.Node) + ":" + d.Path, Store: store, Scan: c.remoteScanner(d.Node, d.ID)})
		}
	}
	return out
}

// sizeTimeout is the time that a drive has to report the size of its shards.
const sizeTimeout = 3 * time.Second

// drives returns all drives that can be read.
func (c *Checker) drives(ctx context.Context) (out []verify.Drive) {
	for _, d := range c.Controller.Drives() {
		out = append(out, verify.Drive{ID: d.ID(), Path: d.Dir(), Store: d, Scan: scanner(d)})
	}
	if c.Peers != nil {
		out = append(out, c.remoteDrives()...)
	}
	slices.SortStableFunc(out, func(a, b verify.Drive) int { return cmp.Compare(a.Path, b.Path) }) // as in a checkpoint
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, d := range out {
		wg.Go(func() { out[i].Bytes, out[i].Store = c.shardBytes(ctx, d), d.Store.Behind() })
	}
	wg.Wait()
	return out
}

// shardBytes estimates the size of a drive's shards. Soon after a start, only the used space is known.
func (c *Checker) shardBytes(ctx context.Context, d verify.Drive) (bytes int64) {
	if sizes, err := d.Store.Sizes(ctx); err == nil {
		for _, n := range sizes {
			bytes += n
		}
		return bytes
	}
	if spaces := c.Controller.Spaces(); spaces != nil {
		bytes = (*spaces)[d.ID].Total - (*spaces)[d.ID].Free
	}
	return bytes
}
