package checker

import (
	"context"
	"errors"
	"io"

	"cairn/cluster"
	"cairn/cluster/rpc"
	"cairn/proto/nodepb"
	"cairn/server/recovery/verify"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/shardrpc"
)

// scanPage is how many frames are sent to another node in one message.
const scanPage = 256

// ServeScan sends the frames of a local drive to the checker of another node.
func ServeScan(drives []*drive.Drive, req *nodepb.ScanRequest, stream nodepb.Status_ScanServer) error {
	for _, d := range drives {
		if id := d.ID(); string(id[:]) == string(req.Drive) {
			return sendScan(stream, scanner(d))
		}
	}
	return errs.New(errs.DriveFailed, "scan", "", "the drive is not open on this node")
}

func sendScan(stream nodepb.Status_ScanServer, scan func(context.Context, func(verify.Frame) error) error) error {
	page := &nodepb.ScanPage{}
	err := scan(stream.Context(), func(f verify.Frame) error {
		row := &nodepb.ScanFrame{Header: shardrpc.HeaderToWire(&f.Header), Bytes: uint32(f.Bytes), Where: f.Where}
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
func (c *Checker) remoteScanner(at cluster.NodeID, id storage.DriveID) func(context.Context, func(verify.Frame) error) error {
	return func(ctx context.Context, fn func(verify.Frame) error) error {
		ctx, cancel := context.WithCancel(ctx) // fn may end the scan early
		defer cancel()
		conn, err := c.Peers.Conn(at, rpc.Bulk)
		if err != nil {
			return err
		}
		stream, err := nodepb.NewStatusClient(conn).Scan(ctx, &nodepb.ScanRequest{Drive: id[:]})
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
				f := verify.Frame{Bytes: int(row.Bytes), Where: row.Where}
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
		if store := c.Store(d.ID); store != nil && d.State == cluster.DriveActive {
			out = append(out, verify.Drive{ID: d.ID, Path: string(d.Node) + ":" + d.Path, Store: store, Scan: c.remoteScanner(d.Node, d.ID)})
		}
	}
	return out
}
