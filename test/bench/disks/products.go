//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strconv"
)

// product hides the differences between the stores.
type product interface {
	name() string
	// dataDir returns the directory of a drive that contains the shards.
	dataDir() string
	// start starts the nodes.
	start(ctx context.Context, s *store) error
	// ready returns an error until the store uses all its drives. It sets the scheme of s.
	ready(ctx context.Context, s *store) error
}

type cairn struct{ binary, fastLabel string }

func (cairn) name() string    { return "cairn" }
func (cairn) dataDir() string { return "extents" }

func (c cairn) start(ctx context.Context, s *store) error {
	for i, n := range s.nodes {
		name := "node" + strconv.Itoa(i)
		args := []string{"server", "--data-dir", filepath.Join(s.drives.Dir, name), "--listen", n.s3, "--admin-listen", n.admin, "--console-listen", "off"}
		for _, dir := range n.disks {
			args = append(args, "--drive", "path="+dir+",label=hdd")
		}
		for j := range s.drives.Fast {
			args = append(args, "--drive", "path="+s.drives.mountPoint(s.drives.Slow+j)+",label="+c.fastLabel)
		}
		if len(s.nodes) > 1 {
			join := "--cluster-init"
			if i > 0 {
				token, err := c.admin(ctx, s, "cluster", "token")
				if err != nil {
					return err
				}
				join = "--join-token=" + token
			}
			args = append(args, "--node", name, "--zone", name, "--cluster-listen", n.cluster, "--cluster-advertise", n.cluster, join)
		}
		if err := s.spawn(c.binary, args); err != nil {
			return err
		}
		if err := retry(ctx, func() error { return healthy(ctx, n.admin+"/health/ready") }); err != nil {
			return err
		}
	}
	return nil
}

func (c cairn) admin(ctx context.Context, s *store, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, c.binary, append(args, "--admin-listen", s.nodes[0].admin)...)
	cmd.Env = s.environment()
	return output(cmd)
}

func (c cairn) ready(ctx context.Context, s *store) error {
	var status struct {
		Drives, Moves []struct{}
		Plans         []struct{ Class, Scheme string }
		Groups        []struct {
			Voters   int
			Leader   string
			Replicas []struct{}
		}
		PGs []struct {
			Scheme         string
			Count, Healthy int
		} `json:"placement_groups"`
	}
	text, exit := c.admin(ctx, s, "status", "--json") // also fails if there are warnings
	if err := json.Unmarshal([]byte(text), &status); err != nil {
		return cmp.Or(exit, err)
	}
	if len(status.Drives) < s.drives.Slow+s.drives.Fast || len(status.Moves) > 0 {
		return errors.New("drives are missing, or data is moving")
	}
	for _, g := range status.Groups {
		if g.Leader == "" || g.Voters < 5 || len(g.Replicas) != g.Voters {
			return fmt.Errorf("a metadata group has %d voters, %d replicas and the leader %q", g.Voters, len(g.Replicas), g.Leader)
		}
	}
	for _, plan := range status.Plans {
		for _, pgs := range status.PGs {
			if plan.Class == "STANDARD" && pgs.Scheme == plan.Scheme && pgs.Healthy == pgs.Count {
				_, err := fmt.Sscanf(plan.Scheme, "%d+%d", &s.data, &s.parity)
				return err
			}
		}
	}
	return fmt.Errorf("the placement groups %v do not match the plans %v", status.PGs, status.Plans)
}

type minio struct{ binary string }

func (minio) name() string    { return "MinIO" }
func (minio) dataDir() string { return bucket }

func (m minio) start(_ context.Context, s *store) error {
	var endpoints []string
	for _, n := range s.nodes {
		for _, dir := range n.disks {
			if len(s.nodes) > 1 {
				dir = "http://" + n.s3 + dir
			}
			endpoints = append(endpoints, dir)
		}
	}
	for _, n := range s.nodes {
		args := []string{"server", "--quiet", "--certs-dir", filepath.Join(s.drives.Dir, "certs"), "--address", n.s3}
		if err := s.spawn(m.binary, append(args, endpoints...)); err != nil {
			return err
		}
	}
	return nil
}

func (minio) ready(ctx context.Context, s *store) (err error) {
	s.data = s.drives.Slow - s.parity
	for _, n := range s.nodes {
		// With maintenance, a node is healthy only if it reaches a quorum without its own drives.
		err = errors.Join(err, healthy(ctx, n.s3+"/minio/health/cluster?maintenance="+strconv.FormatBool(len(s.nodes) > 1)))
	}
	return err
}

func healthy(ctx context.Context, location string) error {
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+location, nil)
	if err != nil {
		return err
	}
	resp, err := (&http.Client{Timeout: patience}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returns %s", req.URL, resp.Status)
	}
	return nil
}
