package core

import (
	"context"
	"encoding/json"
	"errors"
	"runtime"
	"time"

	"cairn/proto/nodepb"
	"cairn/server/monitoring/doctor"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// driveNotWorking replaces the reason why a drive has failed, which may quote metadata: see status.Diagnosis.
const driveNotWorking = "it is not in use"

// Diagnose examines the machines, drives and network of the store.
func (c *Core) Diagnose(ctx context.Context, q status.DoctorQuery, progress func(string)) (status.Diagnosis, error) {
	if err := c.checkNodeFilter(q.Node); err != nil {
		return status.Diagnosis{}, err
	}
	return doctor.Cluster{Nodes: c.nodeNames(), Do: c.diagnoseAt}.Diagnose(ctx, q, progress)
}

func (c *Core) diagnoseAt(ctx context.Context, node string, t doctor.Task) (n status.NodeDiagnosis, err error) {
	if node == string(c.nodeID()) {
		return c.diagnoseLocally(ctx, t)
	}
	client, err := c.node.bulkStatusClient(node)
	if err != nil {
		return n, err
	}
	request, err := json.Marshal(t)
	if err != nil {
		return n, err
	}
	resp, err := client.Diagnose(ctx, &nodepb.DiagnoseRequest{Json: request})
	if err != nil {
		return n, peerError(err)
	}
	err = json.Unmarshal(resp.Json, &n)
	return n, err
}

func (c *Core) diagnoseLocally(ctx context.Context, t doctor.Task) (status.NodeDiagnosis, error) {
	return doctor.Abandonable(ctx, func() (status.NodeDiagnosis, error) {
		switch {
		case t.Drive != "":
			return c.measureDrive(ctx, t)
		case t.Peer != "":
			return c.measureLink(ctx, t)
		}
		return c.describeMachine(), nil
	})
}

func (c *Core) describeMachine() status.NodeDiagnosis {
	mounts := vfsx.ReadMounts(c.env.FS)
	n := status.NodeDiagnosis{
		Version: c.env.Version, System: doctor.System(c.env.FS), Machine: doctor.Machine(c.env.FS), CPUs: runtime.GOMAXPROCS(0),
		Clock:       conditions.ClockText(c.Groups.ClockFault()),
		MemoryBytes: c.Memory.Usable, BufferBytes: c.Memory.Total,
		FileLimit: c.env.FileLimit, FilesWanted: c.env.FilesWanted, Settings: doctor.Settings(&c.cfg),
		DataDir: doctor.DescribeMount(mounts, c.cfg.DataDir),
	}
	for _, d := range c.Controller.DriveStatus() {
		if d.Retired {
			continue
		}
		row := status.DriveDiagnosis{Mount: doctor.DescribeMount(mounts, d.Path), Label: string(d.Drive.Label)}
		if !d.Open {
			row.Error = driveNotWorking
		}
		n.Drives = append(n.Drives, row)
	}
	return n
}

func (c *Core) measureDrive(ctx context.Context, t doctor.Task) (n status.NodeDiagnosis, err error) {
	c.Controller.WakeDrives(ctx, storage.WakeOperator)
	for _, d := range c.Controller.Drives() {
		if d.Dir() != t.Drive {
			continue
		}
		if m, err := d.Measure(ctx, t.Bytes); !errs.Is(err, errs.DriveFailed) {
			n.Drives = []status.DriveDiagnosis{{WriteRate: m.WriteRate, ReadRate: m.ReadRate, SyncSeconds: m.Sync.Seconds()}}
			return n, err
		}
	}
	return n, errors.New(driveNotWorking)
}

func (c *Core) measureLink(ctx context.Context, t doctor.Task) (status.NodeDiagnosis, error) {
	client, err := c.node.bulkStatusClient(t.Peer)
	if err != nil {
		return status.NodeDiagnosis{}, err
	}
	probe := c.node.client.Probe
	if t.Bytes > 0 {
		probe = c.node.client.ProbeTransfer
	}
	if fault := doctor.FindFault(func() topology.LinkState { return probe(ctx, topology.NodeID(t.Peer)) }); fault != "" {
		return status.NodeDiagnosis{Links: []status.LinkDiagnosis{{To: t.Peer, Error: "the network fails", Fault: fault}}}, nil
	}
	link, err := doctor.MeasureLink(t, c.env.Now, func(payload []byte) (time.Time, error) {
		resp, err := client.ProbeLink(ctx, &nodepb.ProbeLinkRequest{Payload: payload})
		return time.Unix(0, resp.GetUnixNanos()), peerError(err)
	})
	return status.NodeDiagnosis{Links: []status.LinkDiagnosis{link}}, err
}

// Diagnose implements nodepb.StatusServer.
func (s lookServer) Diagnose(ctx context.Context, req *nodepb.DiagnoseRequest) (*nodepb.DiagnoseResponse, error) {
	if !s.c.made.Load() {
		return nil, errs.New(errs.Unavailable, "", "", "the node is still starting")
	}
	var t doctor.Task
	if err := json.Unmarshal(req.Json, &t); err != nil {
		return nil, err
	}
	ctx, cancel := s.c.node.untilDraining(ctx)
	defer cancel()
	n, err := s.c.diagnoseLocally(ctx, t)
	if err != nil {
		return nil, err
	}
	b, err := json.Marshal(n)
	return &nodepb.DiagnoseResponse{Json: b}, err
}

// ProbeLink implements nodepb.StatusServer.
func (s lookServer) ProbeLink(context.Context, *nodepb.ProbeLinkRequest) (*nodepb.ProbeLinkResponse, error) {
	return &nodepb.ProbeLinkResponse{UnixNanos: s.c.env.Now().UnixNano()}, nil
}
