//go:build linux

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The ports of the first node of the first store.
const (
	portS3 = 9000 + iota
	portAdmin
	portCluster
	portConsole
	portWebhook
)

type storeConfig struct {
	setup
	binary   string
	parent   string // of the store's directory
	slot     int    // differs between stores that run at the same time
	content  *content
	noAVX512 bool
}

// store is a running cairn or MinIO with a directory of its own.
type store struct {
	storeConfig
	ctx       context.Context // ends all requests and waits
	product   product
	dir       string
	trust     *tls.Config // for clients
	launcher  *launcher
	nodes     []*process
	endpoints []string // of S3 on the running nodes
	cleanups  []func() error

	events   atomic.Int64      // that the webhook has received
	names    int               // see newName
	fixtures map[string]string // see client.fixture
	replica  *store            // started by the first row that replicates
}

type process struct {
	*os.Process
	exited chan struct{}
}

// openStore starts an empty store, and returns when it uses all its drives.
func openStore(ctx context.Context, config storeConfig) (*store, error) {
	dir, err := os.MkdirTemp(config.parent, "cairn-bench.")
	if err != nil {
		return nil, err
	}
	s := &store{storeConfig: config, ctx: ctx, product: productOf(config.binary), dir: dir, fixtures: map[string]string{}}
	s.launcher = newLauncher()
	s.cleanups = append(s.cleanups, func() error { return os.RemoveAll(dir) }, s.launcher.close)
	c := newClient(s, 0)
	defer c.disconnect()
	c.check(s.receiveEvents())
	if s.tls {
		s.trust, err = writeCertificate(filepath.Join(dir, "certs"))
		c.check(err)
	}
	s.start(c)
	s.settle(c)
	if c.err != nil {
		return nil, errors.Join(fmt.Errorf("the store did not start: %w; its log ends with %q", c.err, s.logEnd()), s.close())
	}
	return s, nil
}

// close ends the store and removes its data.
func (s *store) close() error {
	err := s.stop(0, os.Kill)
	for _, cleanup := range s.cleanups {
		err = errors.Join(err, cleanup())
	}
	return err
}

func (s *store) address(node, port int) string {
	return net.JoinHostPort(host, strconv.Itoa(port+100*s.slot+10*node))
}

// receiveEvents starts the store's webhook.
func (s *store) receiveEvents() error {
	listener, err := net.Listen("tcp", s.address(0, portWebhook))
	if err != nil {
		return err
	}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			s.events.Add(int64(bytes.Count(body, []byte(`"eventName"`))))
		}
	})}
	go func() { _ = server.Serve(listener) }() // after an error, the row misses its events
	s.cleanups = append(s.cleanups, server.Close)
	return nil
}

func (s *store) command(arguments ...string) *exec.Cmd {
	cmd := exec.Command(s.binary, arguments...)
	cmd.Dir = s.dir
	cmd.Env = append(s.product.environment(s), "HOME="+s.dir, "PATH="+os.Getenv("PATH"))
	if s.noAVX512 {
		cmd.Env = append(cmd.Env, withoutAVX512)
	}
	return cmd
}

// start returns when every node has stored and returned an object.
func (s *store) start(c *client) {
	for node := range s.layout.nodes {
		c.check(s.startNode(node))
	}
	c.await(20*time.Millisecond, func() {
		c.do(request{method: "PUT", path: "/bench"})
		c.err = nil // the bucket may exist
		s.probe(c)
	})
}

func (s *store) startNode(node int) error {
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := s.command(s.product.arguments(s, node)...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := s.launcher.start(cmd); err != nil {
		return err
	}
	p := &process{cmd.Process, make(chan struct{})}
	go func() {
		_ = cmd.Wait() // the log has the reason
		close(p.exited)
	}()
	s.nodes = append(s.nodes, p)
	s.endpoints = append(s.endpoints, s.address(node, portS3))
	return nil
}

// probe writes and reads through every node. The object has no shards, which a new cluster would have to move.
func (s *store) probe(c *client) {
	body := s.content.payload(span{size: 512})
	for range s.endpoints {
		c.put(request{path: "/bench/probe", body: body})
	}
	for range s.endpoints {
		c.do(request{method: "GET", path: "/bench/probe", want: body.span})
	}
}

// settle waits until a cluster uses all its drives.
func (s *store) settle(c *client) {
	if s.layout.nodes > 1 {
		c.await(300*time.Millisecond, func() { s.product.requireAllDrives(c) })
	}
}

// exitError reports a node that has ended without being stopped.
func (s *store) exitError() error {
	for i, p := range s.nodes {
		select {
		case <-p.exited:
			return fmt.Errorf("node %d has exited", i)
		default:
		}
	}
	return nil
}

func (s *store) logEnd() string {
	log, err := os.ReadFile(filepath.Join(s.dir, "log"))
	if err != nil {
		return err.Error()
	}
	return string(log[max(0, len(log)-400):])
}

// stop ends the nodes from the given one on.
func (s *store) stop(from int, signal os.Signal) error {
	for _, p := range s.nodes[from:] {
		if err := p.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return err
		}
	}
	for _, p := range s.nodes[from:] {
		select {
		case <-p.exited:
		case <-time.After(patience):
			return errors.New("a node does not stop")
		}
	}
	s.nodes, s.endpoints = s.nodes[:from], s.endpoints[:from]
	return nil
}

// erase removes the data of a stopped store.
func (s *store) erase() error {
	clear(s.fixtures)
	return errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o700))
}

// loseZone kills the nodes of the third zone. In one process, it replaces its drives with files, so that no server rebuilds them.
func (s *store) loseZone() error {
	if s.layout.nodes > 1 {
		return s.stop(s.layout.nodes*2/3, os.Kill)
	}
	for _, name := range s.product.thirdZone() {
		path := filepath.Join(s.dir, name)
		if err := os.Rename(path, filepath.Join(s.dir, "lost-"+filepath.Base(name))); err != nil {
			return err
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// flush writes the dirty pages of the store's file system, so that no run pays for the writes of an earlier one.
func (s *store) flush() error {
	dir, err := os.Open(s.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

// dropCache removes the store's files from the page cache. Inodes and directories stay cached.
func (s *store) dropCache() error {
	if err := s.flush(); err != nil {
		return err
	}
	return filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = dropFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the store is running
			return nil
		}
		return err
	})
}

func dropFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
}
