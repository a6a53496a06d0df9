//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/wan"
)

const (
	cairn = "cairn"
	minio = "MinIO"

	zones         = 3
	drivesPerZone = 2
	accessKey     = "benchkey"
	secretKey     = "bench-secret-0123456789"
	bucket        = "bench"
	endpoint      = "http://127.0.0.1:9000" // the first node of a zone, from inside it
)

// store is a running cluster. Each zone is one host of the network, so only traffic between zones uses the links.
type store struct {
	*options
	product string
	dir     string
	network *wan.Network
	hosts   []*wan.Host
	clients []*s3.Client
	servers [zones][]*exec.Cmd
}

func (s *store) start(ctx context.Context) (err error) {
	s.network = wan.New(s.MTU)
	if s.dir, err = os.MkdirTemp("", "cairn-links-"); err != nil {
		return err
	}
	for range zones {
		host, err := s.network.AddHost()
		if err != nil {
			return err
		}
		s.hosts = append(s.hosts, host)
		s.clients = append(s.clients, sdktest.NewClient(endpoint, accessKey, secretKey, func(o *s3.Options) {
			o.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: host.DialContext}}
		}))
	}
	for zone := range zones {
		if err := s.startZone(zone); err != nil {
			return err
		}
	}
	if s.product == cairn {
		if err := retry(ctx, func() error { return s.checkComplete(ctx) }); err != nil {
			return err
		}
	}
	time.Sleep(5 * time.Second) // until every node uses all drives
	return retry(ctx, func() error {
		// An earlier attempt may have created the bucket, and the PUT shows whether it exists.
		_, _ = s.clients[0].CreateBucket(ctx, &s3.CreateBucketInput{Bucket: aws.String(bucket)})
		return errors.Join(s.put(ctx, 0, "first", nil), s.put(ctx, 1, "first", nil), s.put(ctx, 2, "first", nil))
	})
}

// retry repeats attempt until it succeeds, for about three minutes.
func retry(ctx context.Context, attempt func() error) (err error) {
	for range 90 {
		if err = attempt(); err == nil || ctx.Err() != nil {
			break
		}
		time.Sleep(2 * time.Second)
	}
	return err
}

func zoneName(zone int) string       { return string(rune('a' + zone)) }
func nodeName(zone, node int) string { return fmt.Sprint(zoneName(zone), node+1) }

// s3Port is followed by cairn's admin and cluster ports.
func s3Port(node int) int { return 9000 + 10*node }

func (s *store) nodesPerZone() int { return s.Nodes / zones }

func (s *store) drivePath(zone, drive int) string {
	return filepath.Join(s.dir, fmt.Sprint(zoneName(zone), "-drive", drive))
}

func (s *store) minioCommandLine(node int) []string {
	line := []string{s.Minio, "server", fmt.Sprint("--address=:", s3Port(node))}
	for zone, host := range s.hosts {
		for drive := range drivesPerZone {
			line = append(line, fmt.Sprintf("http://%s:%d%s", host.Addr, s3Port(drive%s.nodesPerZone()), s.drivePath(zone, drive)))
		}
	}
	return line
}

func (s *store) cairnCommandLine(zone, node int) []string {
	var peers []string
	for _, host := range s.hosts {
		for peer := range s.nodesPerZone() {
			peers = append(peers, fmt.Sprintf("%s:%d", host.Addr, s3Port(peer)+1))
		}
	}
	name, port := nodeName(zone, node), s3Port(node)
	line := []string{s.Cairn, "server", "--node", name, "--zone", zoneName(zone), "--data-dir", filepath.Join(s.dir, name),
		fmt.Sprint("--listen=:", port), fmt.Sprint("--admin-listen=:", port+1), fmt.Sprint("--cluster-listen=:", port+2),
		fmt.Sprintf("--cluster-advertise=%s:%d", s.hosts[zone].Addr, port+2), "--console-listen=off", "--peers", strings.Join(peers, ",")}
	for drive := node; drive < drivesPerZone; drive += s.nodesPerZone() {
		line = append(line, "--drive", "label=ssd,path="+s.drivePath(zone, drive))
	}
	return line
}

// command prepares a server or a client in a zone, with default settings.
func (s *store) command(ctx context.Context, zone int, line ...string) *exec.Cmd {
	cmd := s.hosts[zone].Command(ctx, line...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir,
		"CAIRN_ROOT_ACCESS_KEY=" + accessKey, "CAIRN_ROOT_SECRET_KEY=" + secretKey,
		"MINIO_ROOT_USER=" + accessKey, "MINIO_ROOT_PASSWORD=" + secretKey, "MINIO_CI_CD=1", "MINIO_UPDATE=off", "MINIO_BROWSER=off",
		"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey, "AWS_DEFAULT_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true"}
	return cmd
}

func (s *store) startZone(zone int) error {
	for drive := range drivesPerZone {
		if err := os.MkdirAll(s.drivePath(zone, drive), 0o755); err != nil {
			return err
		}
	}
	for node := range s.nodesPerZone() {
		line := s.cairnCommandLine(zone, node)
		if s.product == minio {
			line = s.minioCommandLine(node)
		}
		path := filepath.Join(cmp.Or(s.Out, s.dir), s.product+"-"+nodeName(zone, node)+".log")
		output, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
		if err != nil {
			return err
		}
		server := s.command(context.Background(), zone, line...)
		server.Stdout, server.Stderr = output, output
		err = server.Start()
		output.Close()
		if err != nil {
			return err
		}
		s.servers[zone] = append(s.servers[zone], server)
	}
	return nil
}

func (s *store) stopZone(zone int, signal syscall.Signal) {
	for _, server := range s.servers[zone] {
		_ = server.Process.Signal(signal)
		_ = server.Wait()
	}
	s.servers[zone] = nil
}

func (s *store) close() {
	for zone := range zones {
		s.stopZone(zone, syscall.SIGKILL)
	}
	s.network.Close()
	os.RemoveAll(s.dir)
}

// setLinks gives each direction of each link a rate in Mbit/s, or no limit for 0.
func (s *store) setLinks(mbit float64, roundTrip time.Duration) {
	s.network.Set(s.hosts, s.hosts, wan.Conditions{Mbit: mbit, Delay: roundTrip / 2})
}

// checkComplete returns an error unless cairn has all its shards and voters in all three zones.
func (s *store) checkComplete(ctx context.Context) error {
	out, err := s.command(ctx, 0, s.Cairn, "status", "--json", "--data-dir", filepath.Join(s.dir, nodeName(0, 0))).Output()
	if err != nil {
		return fmt.Errorf("cairn status failed: %w", err)
	}
	var report status.Status
	if err := json.Unmarshal(out, &report); err != nil {
		return err
	}
	switch {
	case !slices.ContainsFunc(report.PGs, func(g status.PGs) bool { return g.Class == "STANDARD" && g.Scheme == "3+3" }):
		return errors.New("the store does not use the scheme 3+3")
	case slices.ContainsFunc(report.Groups, func(g status.Group) bool { return g.Voters != 5 }):
		return errors.New("a metadata group does not have five voters")
	case !report.Redundancy.Whole || slices.ContainsFunc(report.Drives, func(d status.Drive) bool { return d.State != "active" }):
		return errors.New("shards or drives are missing")
	}
	return nil
}

func (s *store) put(ctx context.Context, zone int, key string, body []byte) error {
	_, err := s.clients[zone].PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(bucket), Key: &key, Body: bytes.NewReader(body)})
	return err
}

// get reads an object and compares it with want.
func (s *store) get(ctx context.Context, zone int, key string, want []byte) error {
	out, err := s.clients[zone].GetObject(ctx, &s3.GetObjectInput{Bucket: aws.String(bucket), Key: &key})
	if err != nil {
		return err
	}
	defer out.Body.Close()
	got := make([]byte, aws.ToInt64(out.ContentLength))
	if _, err := io.ReadFull(out.Body, got); err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("object %s differs from what was written", key)
	}
	return nil
}
