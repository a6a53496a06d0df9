// Package doctor serves 'cairn doctor'. The node that an operator asks gives small tasks to all nodes, each with a time
// limit, and then compares their results. The package also writes support bundles.
package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

const (
	taskTimeout = 30 * time.Second
	loadedLinks = 3 // links of each node whose throughput is measured: all pairs of a large cluster would take hours
)

// Task is what one node is asked to do. The zero value describes its machine.
type Task struct {
	Drive string `json:"drive,omitempty"` // measure the drive with this path
	Peer  string `json:"peer,omitempty"`  // measure the link to this node
	Bytes int64  `json:"bytes,omitempty"`
}

// Cluster gives access to the nodes of a store.
type Cluster struct {
	Nodes []string // by name
	Do    func(ctx context.Context, node string, t Task) (status.NodeDiagnosis, error)
}

// Diagnose examines the nodes. progress is called concurrently.
func (c Cluster) Diagnose(ctx context.Context, q status.DoctorQuery, progress func(string)) (d status.Diagnosis, err error) {
	if q.Quick {
		q.Bytes = 0
	}
	nodes := make([]status.NodeDiagnosis, len(c.Nodes))
	var wg sync.WaitGroup
	for i, name := range c.Nodes {
		if q.Node == "" || q.Node == name {
			wg.Go(func() { nodes[i] = c.examineNode(ctx, name, q.Bytes, progress) })
		}
	}
	wg.Wait()
	probed := make([]int, len(nodes))
	// One link at a time, because they share network cards and switches.
	for i, n := range nodes {
		if n.Name == "" {
			continue
		}
		for step := 1; step < len(nodes) && n.Error == "" && ctx.Err() == nil; step++ {
			peer := (i + step) % len(nodes)
			task := Task{Peer: c.Nodes[peer]}
			if nodes[peer].Error != "" {
				// The network may be why it was not examined. A few nodes are enough to show that.
				if probed[peer]++; probed[peer] <= loadedLinks {
					n.Links = append(n.Links, slices.DeleteFunc(c.do(ctx, n.Name, task).Links, func(l status.LinkDiagnosis) bool { return l.Fault == "" })...)
				}
				continue
			}
			if len(n.Links) < loadedLinks || q.Node != "" {
				task.Bytes = q.Bytes
			}
			progress(fmt.Sprintf("measuring the network from %s to %s", n.Name, task.Peer))
			result := c.do(ctx, n.Name, task)
			if n.Links = append(n.Links, result.Links...); result.Error != "" {
				n.Links = append(n.Links, status.LinkDiagnosis{To: task.Peer, Error: result.Error})
			}
		}
		d.Nodes = append(d.Nodes, n)
	}
	d.Findings = find(d.Nodes)
	return d, ctx.Err()
}

// examineNode measures one drive at a time, because drives may share a disk or a controller.
func (c Cluster) examineNode(ctx context.Context, name string, bytes int64, progress func(string)) status.NodeDiagnosis {
	n := c.do(ctx, name, Task{})
	for i := range n.Drives {
		if d := &n.Drives[i]; bytes > 0 && d.Error == "" && ctx.Err() == nil {
			progress(fmt.Sprintf("measuring drive %s:%s", name, d.Path))
			result := c.do(ctx, name, Task{Drive: d.Path, Bytes: bytes})
			d.Error = result.Error
			for _, m := range result.Drives {
				d.WriteRate, d.ReadRate, d.SyncSeconds = m.WriteRate, m.ReadRate, m.SyncSeconds
			}
		}
	}
	return n
}

func (c Cluster) do(ctx context.Context, node string, t Task) status.NodeDiagnosis {
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	n, err := c.Do(ctx, node, t)
	if err != nil {
		if n = (status.NodeDiagnosis{Error: errs.Message(err)}); ctx.Err() != nil {
			n.Error = fmt.Sprintf("no response within %s", taskTimeout)
		}
	}
	n.Name = node
	return n
}

// Abandonable runs a task, but returns when ctx ends, even if the task waits for a disk that hangs.
func Abandonable(ctx context.Context, task func() (status.NodeDiagnosis, error)) (status.NodeDiagnosis, error) {
	var n status.NodeDiagnosis
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = task()
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-ctx.Done():
		return status.NodeDiagnosis{}, ctx.Err()
	}
}
