//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	managertypes "github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager/types"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit/tier"
)

// line is the way to a server, on which a connection breaks when it is told to.
type line struct {
	endpoint              // the server as it is seen over the line
	left     atomic.Int64 // bytes, both directions together, until a connection breaks; below 0: none will
}

func newLine(t *testing.T, e endpoint) *line {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	l := &line{endpoint: e}
	l.left.Store(-1)
	l.host = ln.Addr().String()
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go l.serve(c, e.host)
		}
	}()
	return l
}

func (l *line) serve(c net.Conn, host string) {
	b, err := net.Dial("tcp", host)
	if err != nil {
		c.Close()
		return
	}
	go l.pump(c, b)
	l.pump(b, c)
}

// pump ends both connections when one ends, so that neither side waits for the other.
func (l *line) pump(to, from net.Conn) {
	defer to.Close()
	defer from.Close()
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			if left := l.left.Load(); left >= 0 && l.left.Add(-int64(n)) < 0 {
				return
			}
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// breaks runs what moves more than 3 MiB while a connection breaks in the middle of it.
func (l *line) breaks(t *testing.T, what string, run func()) {
	t.Helper()
	l.left.Store(3 << 20)
	run()
	if l.left.Swap(-1) >= 0 {
		t.Errorf("%s: no connection broke", what)
	}
}

// TestBrokenConnections guards this: a connection breaks in the middle of an upload or a download; every client tries
// again by itself, and what arrives is whole.
func TestBrokenConnections(t *testing.T) {
	tier.Release(t)
	l := newLine(t, anyServer(t, zones()...))
	dir := t.TempDir()
	tree := filepath.Join(dir, "tree")
	writeTree(t, tree)

	// thereAndBack runs a client's two commands; the second one fills the folder that is named after the client.
	thereAndBack := func(t *testing.T, name string, env []string, up, down []string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
		l.breaks(t, "upload", func() { command(t, env, dir, up[0], up[1:]...) })
		l.breaks(t, "download", func() { command(t, env, dir, down[0], down[1:]...) })
	}
	for major, cli := range awsCLIs(t) {
		t.Run("aws-cli "+major, func(t *testing.T) {
			name, bucket := "aws"+major, "s3://"+newBucket(t, l.endpoint)
			s3 := []string{cli, "--endpoint-url", l.url(), "s3", "sync"}
			thereAndBack(t, name, l.env(), append(s3[:len(s3):len(s3)], "tree", bucket), append(s3[:len(s3):len(s3)], bucket, name))
			sameTree(t, tree, filepath.Join(dir, name))
		})
	}
	t.Run("rclone", func(t *testing.T) {
		rclone, bucket := tool(t, "rclone", []string{"version"}, "rclone"), "cairn:"+newBucket(t, l.endpoint)
		thereAndBack(t, "rclone", rcloneEnv(t, l.endpoint, dir), []string{rclone, "sync", "tree", bucket}, []string{rclone, "sync", bucket, "rclone"})
		sameTree(t, tree, filepath.Join(dir, "rclone"))
	})
	t.Run("s3cmd", func(t *testing.T) {
		s3cmd, bucket := tool(t, "s3cmd", []string{"--version"}, "s3cmd", "/usr/bin/s3cmd"), "s3://"+newBucket(t, l.endpoint)+"/"
		base := []string{s3cmd, "-c", s3cmdConfig(t, l.endpoint, dir), "--no-progress", "sync"}
		thereAndBack(t, "s3cmd", append(l.env(), "LC_ALL=C.UTF-8"), append(base[:len(base):len(base)], "tree/", bucket), append(base[:len(base):len(base)], bucket, "s3cmd/"))
		sameTree(t, tree, filepath.Join(dir, "s3cmd"))
	})
	t.Run("restic", func(t *testing.T) {
		restic := tool(t, "restic", []string{"version"}, "restic")
		env := append(l.env(), "RESTIC_PASSWORD=test", "RESTIC_REPOSITORY=s3:"+l.url()+"/"+newBucket(t, l.endpoint), "RESTIC_CACHE_DIR="+filepath.Join(dir, "cache"))
		command(t, env, dir, restic, "init")
		thereAndBack(t, "restic", env, []string{restic, "backup", "tree"}, []string{restic, "restore", "latest", "--target", "restic"})
		sameTree(t, tree, filepath.Join(dir, "restic", "tree"))
	})
	// These move one file, and have it back under its name in another folder.
	oneFile := func(t *testing.T, name string, do func(way, file string) []string) {
		t.Helper()
		want := noiseBytes(10, 12<<20)
		up, down := filepath.Join(dir, name+" up"), filepath.Join(dir, name+" down")
		if err := errors.Join(os.MkdirAll(up, 0o755), os.MkdirAll(down, 0o755), os.WriteFile(filepath.Join(up, "a file"), want, 0o644)); err != nil {
			t.Fatal(err)
		}
		put, get := do("put", filepath.Join(up, "a file")), do("get", filepath.Join(down, "a file"))
		thereAndBack(t, name, l.env(), put, get)
		if got, err := os.ReadFile(filepath.Join(down, "a file")); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes came back, %v", len(got), err)
		}
	}
	t.Run("boto3", func(t *testing.T) {
		const script = `import boto3, os, sys
bucket, way, file = sys.argv[1:]
c = boto3.client("s3")
if way == "put": c.upload_file(file, bucket, os.path.basename(file))
else: c.download_file(bucket, os.path.basename(file), file)`
		python, bucket := pythonWithBoto3(t), newBucket(t, l.endpoint)
		oneFile(t, "boto3", func(way, file string) []string { return []string{python, "-c", script, bucket, way, file} })
	})
	t.Run("minio-go", func(t *testing.T) {
		program, bucket := minioGo(t, dir), newBucket(t, l.endpoint)
		oneFile(t, "minio-go", func(way, file string) []string { return []string{program, bucket, way, file} })
	})
	t.Run("Go SDK", func(t *testing.T) {
		c, bucket, want := l.client(), newBucket(t, l.endpoint), noiseBytes(9, 12<<20)
		l.breaks(t, "upload", func() {
			if _, err := transfermanager.New(c).UploadObject(t.Context(), &transfermanager.UploadObjectInput{Bucket: &bucket, Key: aws.String("big"), Body: bytes.NewReader(want)}); err != nil {
				t.Fatal(err)
			}
		})
		l.breaks(t, "whole", func() {
			if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String("whole"), Body: bytes.NewReader(want)}); err != nil {
				t.Fatal(err)
			}
		})
		for _, key := range []string{"big", "whole"} {
			l.breaks(t, "download", func() {
				buf := managertypes.NewWriteAtBuffer(nil)
				if _, err := transfermanager.New(c).DownloadObject(t.Context(), &transfermanager.DownloadObjectInput{WriterAt: buf, Bucket: &bucket, Key: &key}); err != nil || !bytes.Equal(buf.Bytes(), want) {
					t.Errorf("%s: %v, %d bytes, want %d", key, err, len(buf.Bytes()), len(want))
				}
			})
		}
	})
	// An upload that breaks and is not tried again leaves what was there.
	c, bucket := l.once(), newBucket(t, l.endpoint)
	put(t, c, bucket, "kept", []byte("before"))
	l.breaks(t, "upload", func() {
		if _, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String("kept"), Body: bytes.NewReader(noiseBytes(3, 12<<20))}); err == nil {
			t.Error("half an upload was acknowledged")
		}
	})
	wantObject(t, c, bucket, "kept", []byte("before"))
	if keys, _ := listKeys(t, c, &s3.ListObjectsV2Input{Bucket: &bucket}); len(keys) != 1 {
		t.Errorf("listed: %q", keys)
	}
}
