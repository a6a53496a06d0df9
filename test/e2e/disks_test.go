//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/config"
	"cairn/test/testkit/tier"
)

// disk is a small file system and the place where it is mounted for a drive.
type disk struct {
	t    *testing.T
	fs   string // where the file system stays mounted
	path string // of the drive; it is an empty directory while the disk is not mounted
}

func newDisk(t *testing.T, dir, name string, bytes int64) *disk {
	t.Helper()
	d := &disk{t: t, fs: filepath.Join(dir, "fs-"+name), path: filepath.Join(dir, name)}
	for _, p := range []string{d.fs, d.path} {
		if err := os.MkdirAll(p, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mount("none", d.fs, "tmpfs", 0, fmt.Sprintf("size=%d", bytes)); err != nil {
		t.Fatalf("this test mounts file systems, so run it as root: %v", err)
	}
	t.Cleanup(func() {
		_ = syscall.Unmount(d.path, syscall.MNT_DETACH)
		_ = syscall.Unmount(d.fs, syscall.MNT_DETACH)
	})
	d.mount()
	return d
}

func (d *disk) mount() {
	d.t.Helper()
	if err := syscall.Mount(d.fs, d.path, "", syscall.MS_BIND, ""); err != nil {
		d.t.Fatal(err)
	}
}

func (d *disk) unmount() {
	d.t.Helper()
	if err := syscall.Unmount(d.path, 0); err != nil {
		d.t.Fatal(err)
	}
}

// filler is the file of another program.
func (d *disk) filler() string { return filepath.Join(d.fs, "of-another-program") }

// fill is that program: it uses all of the space that is left.
func (d *disk) fill() {
	d.t.Helper()
	f, err := os.Create(d.filler())
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	for n := 1 << 20; n > 0; n /= 2 {
		for err = nil; err == nil; {
			_, err = f.Write(make([]byte, n))
		}
		if !errors.Is(err, syscall.ENOSPC) {
			d.t.Fatal(err)
		}
	}
}

// TestDisasters is one store with everything in it, encrypted metadata included, through what happens to the disks of
// real servers. After each of them all objects, versions, users and keys are there, and nobody had to do anything but
// to repair the hardware.
func TestDisasters(t *testing.T) {
	tier.Release(t)
	dir := t.TempDir()
	var disks []*disk
	flags := []string{"--restore-time-max", "1ms", "--encrypt-metadata"}
	for _, zone := range []string{"a", "b", "c"} {
		d := newDisk(t, dir, zone, 512<<20)
		disks = append(disks, d)
		flags = append(flags, "--drive", "path="+d.path+",zone="+zone)
	}
	p := start(t, flags...)
	e := fillStore(t, p)
	root, err := config.ReadCredentials(p.data)
	if err != nil {
		t.Fatal(err)
	}
	// writes waits until objects of every kind can be written.
	bucket := newBucket(t, p.endpoint)
	writes := func(when string) {
		t.Helper()
		for end := time.Now().Add(startTimeout); ; time.Sleep(200 * time.Millisecond) {
			var err error
			for _, size := range []int64{10, 200_000} {
				_, perr := p.once().PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String("k"), Body: bytes.NewReader(noiseBytes(1, size))})
				err = errors.Join(err, perr)
			}
			if err == nil {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%s, nothing can be written: %v", when, err)
			}
		}
	}

	for _, d := range disks {
		d.fill()
	}
	time.Sleep(3 * time.Second)
	got, err := p.client().GetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String(plainBucket), Key: aws.String("size/3000001")})
	if err != nil {
		t.Errorf("while the disks are full: %v", err)
	} else {
		_, err := io.Copy(io.Discard, got.Body)
		got.Body.Close()
		if err != nil {
			t.Errorf("while the disks are full: %v", err)
		}
	}
	for _, d := range disks {
		if err := os.Remove(d.filler()); err != nil {
			t.Fatal(err)
		}
	}
	writes("after another program had filled the disks")
	e.same(p, "after another program had filled the disks")

	p.kill()
	for _, d := range disks {
		d.unmount()
	}
	for range 3 { // without its disks a single-node store ends with an error, and its service manager starts it again
		p.launch()
		select {
		case <-p.done:
		case <-time.After(2 * time.Second):
		}
		p.kill()
	}
	for _, d := range disks {
		if names, err := os.ReadDir(d.path); err != nil || len(names) > 0 {
			t.Errorf("the mount point %s has files: %v %v", d.path, names, err)
		}
		d.mount()
	}
	p.start()
	e.same(p, "after the disks were mounted late")
	writes("after the disks were mounted late")

	p.kill()
	if err := os.RemoveAll(p.data); err != nil {
		t.Fatal(err)
	}
	p.start()
	if p.access != root.AccessKey || p.secret != root.SecretKey {
		t.Error("the store has other root credentials after the system disk was lost")
	}
	e.same(p, "after the system disk was lost")
	writes("after the system disk was lost")

	p.kill()
	if err := os.RemoveAll(p.data); err != nil {
		t.Fatal(err)
	}
	disks[1].unmount()
	p.start()
	e.same(p, "after the system disk and a drive were lost")
	disks[1].mount()
	writes("after the drive came back")
	p.waitWhole(2 * time.Minute)
	p.wantClean()
}
