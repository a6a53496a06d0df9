//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// store is one product that runs on its own drives.
type store struct {
	product      product
	content      *content
	drives       *drives
	nodes        []node
	client       *client
	data, parity int // numbers of shards
	uploaded     map[dataset]bool

	log      *os.File
	abort    context.CancelCauseFunc // called if a server exits unexpectedly
	servers  []*os.Process
	running  sync.WaitGroup
	stopping atomic.Bool
}

type node struct {
	s3, admin, cluster string
	disks              []string
}

// open starts the nodes and creates the bucket. The caller must call close, even after an error.
func (s *store) open(ctx context.Context, nodes int) error {
	s.nodes, s.client, s.uploaded = make([]node, nodes), newClient(), map[dataset]bool{}
	for i := range s.nodes {
		n := &s.nodes[i]
		port := 9000 + 10*i
		n.s3, n.admin, n.cluster = fmt.Sprint(s3Host, ":", port), fmt.Sprint("127.0.0.1:", port+1), fmt.Sprint("127.0.0.1:", port+2)
		for j := i; j < s.drives.Slow; j += nodes {
			n.disks = append(n.disks, s.drives.mountPoint(j))
		}
		s.client.hosts = append(s.client.hosts, n.s3)
	}
	if err := s.start(ctx); err != nil {
		return err
	}
	return retry(ctx, func() error {
		_, err := s.client.do(ctx, request{method: "PUT"})
		return err
	})
}

func (s *store) start(ctx context.Context) error {
	if err := s.product.start(ctx, s); err != nil {
		return err
	}
	return retry(ctx, func() error { return s.product.ready(ctx, s) })
}

func (s *store) environment() []string {
	return append(os.Environ(), "CAIRN_ROOT_ACCESS_KEY="+accessKey, "CAIRN_ROOT_SECRET_KEY="+secretKey,
		"MINIO_ROOT_USER="+accessKey, "MINIO_ROOT_PASSWORD="+secretKey, "MINIO_UPDATE=off", "MINIO_BROWSER=off",
		"MINIO_STORAGE_CLASS_STANDARD=EC:"+strconv.Itoa(s.parity))
}

func (s *store) spawn(binary string, args []string) error {
	cmd := exec.Command(binary, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = s.environment(), s.log, s.log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.servers = append(s.servers, cmd.Process)
	s.running.Go(func() {
		if cmd.Wait(); !s.stopping.Load() {
			s.abort(fmt.Errorf("a server ended with %s", cmd.ProcessState))
		}
	})
	return nil
}

// stop ends the servers. It kills them if they ignore the signal.
func (s *store) stop(signal os.Signal) {
	s.client.closeIdle()
	s.stopping.Store(true)
	defer s.stopping.Store(false)
	for _, p := range s.servers {
		p.Signal(signal)
		defer time.AfterFunc(30*time.Second, func() { p.Kill() }).Stop()
	}
	s.running.Wait()
	s.servers = nil
}

func (s *store) close() error {
	s.stop(os.Kill)
	return s.drives.close()
}

// withLog adds the end of the servers' log to an error.
func (s *store) withLog(err error) error {
	text, readErr := os.ReadFile(s.log.Name())
	return errors.Join(fmt.Errorf("%w\nThe log ends with:\n%s", err, text[max(0, len(text)-2000):]), readErr)
}
