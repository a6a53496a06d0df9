//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// fileSystems are scripts that mount a file system at the directory fs. Each has space for less than 400 MiB.
var fileSystems = map[string]string{
	"ext4":  "truncate -s 200M image && mkfs.ext4 -q image && mount -o loop image fs",
	"XFS":   "truncate -s 300M image && mkfs.xfs -q image && mount -o loop,allocsize=1m image fs",
	"Btrfs": "truncate -s 400M image && mkfs.btrfs -q image && mount -o loop image fs",
	"Btrfs with a quota": "truncate -s 2G image && mkfs.btrfs -q image && mount -o loop image fs && " +
		"btrfs quota enable fs && btrfs quota rescan -w fs && btrfs qgroup limit 160M fs",
	"mergerfs": "mount -t tmpfs -o size=250m none first && mount -t tmpfs -o size=2g,ro none second && " +
		"mergerfs -o minfreespace=100M $PWD/first:$PWD/second fs",
}

// onEachFileSystem needs root, and the tools that 'test/scripts/tools.sh filesystems' installs.
func onEachFileSystem(t *testing.T, test func(*testing.T, *disk)) {
	for name, script := range fileSystems {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for _, point := range []string{"first", "second", "fs", "drive"} {
				testkit.Must(t, os.Mkdir(filepath.Join(dir, point), 0o755))
				t.Cleanup(func() { _ = syscall.Unmount(filepath.Join(dir, point), syscall.MNT_DETACH) })
			}
			command(t, os.Environ(), dir, "sh", "-c", script)
			d := &disk{t: t, fs: filepath.Join(dir, "fs"), path: filepath.Join(dir, "drive")}
			d.mount()
			test(t, d)
		})
	}
}

func TestFileSystemsThatAreFullStillStartReadAndDelete(t *testing.T) {
	tier.Release(t)
	onEachFileSystem(t, func(t *testing.T, d *disk) {
		reserve := "64MiB"
		if strings.HasSuffix(t.Name(), "Btrfs") { // a start takes almost 20 MiB there, which would spend so small a ballast
			reserve = "96MiB"
		}
		p := start(t, "--reserve", reserve, "--drive", "path="+d.path)
		bucket, body := "bucket", noiseBytes(1, 4<<20)
		_, err := p.client().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket})
		testkit.Must(t, err)
		stored := 0
		upload := func() error {
			_, err := p.once().PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: new(fmt.Sprint(stored)), Body: bytes.NewReader(body)})
			return err
		}
		for ; upload() == nil; stored++ {
		}
		for _, otherProgram := range []bool{false, true} {
			if p.kill(); otherProgram && !strings.Contains(t.Name(), "quota") && !strings.Contains(t.Name(), "mergerfs") {
				d.fill() // under a hidden limit, the ballast is spent already
			}
			p.start()
			for i := range stored {
				wantObject(t, p.once(), bucket, fmt.Sprint(i), body)
			}
		}
		if err := upload(); stored < 10 || err == nil {
			t.Fatalf("%d objects are stored, and another upload returns %v: want a full store", stored, err)
		}
		for i := range stored - 3 {
			_, err := p.once().DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &bucket, Key: new(fmt.Sprint(i))})
			testkit.Must(t, err)
		}
		if !wait.Poll(2*time.Minute, 2*time.Second, func() bool { return upload() == nil }) {
			t.Fatalf("after the deletes, an upload returns %v, want success", upload())
		}
		p.wantClean()
	})
}

func TestFileSystemsThatAreUnmountedReadOnlyOrFrozenCostOnlyTheirDrive(t *testing.T) {
	tier.Release(t)
	onEachFileSystem(t, func(t *testing.T, d *disk) {
		flags := []string{"--reserve", "32MiB", "--drive", "path=" + d.path}
		for _, name := range []string{"b", "c"} {
			flags = append(flags, "--drive", "path="+newDisk(t, t.TempDir(), name, 256<<20).path)
		}
		p := start(t, flags...)
		bucket, body := newBucket(t, p.endpoint), noiseBytes(1, 300_000)
		var keys []string
		serves := func(when string) {
			keys = append(keys, when)
			put(t, p.once(), bucket, when, body)
			for _, key := range keys {
				wantObject(t, p.once(), bucket, key, body)
			}
		}
		serves("healthy")
		testkit.Must(t, syscall.Unmount(d.path, syscall.MNT_DETACH))
		serves("unmounted while running")
		if !wait.Poll(time.Minute, time.Second, func() bool { return len(p.filesOpenOn(d.fs)) == 0 }) {
			t.Errorf("the server keeps %v open, want the failed drive to be free for fsck", p.filesOpenOn(d.fs))
		}
		p.kill()
		p.start()
		serves("unmounted at a start")
		p.kill()
		d.mount()
		testkit.Must(t, syscall.Mount("", d.path, "", syscall.MS_REMOUNT|syscall.MS_BIND|syscall.MS_RDONLY, ""))
		p.start()
		serves("read-only at a start")
		testkit.Must(t, syscall.Mount("", d.path, "", syscall.MS_REMOUNT|syscall.MS_BIND, ""))
		if !strings.Contains(t.Name(), "mergerfs") { // FUSE cannot be frozen
			func() {
				p.kill()
				command(t, os.Environ(), "/", "fsfreeze", "--freeze", d.fs)
				defer command(t, os.Environ(), "/", "fsfreeze", "--unfreeze", d.fs)
				p.start()
				serves("hanging at a start")
			}()
			p.waitWhole(2 * time.Minute)
			func() {
				command(t, os.Environ(), "/", "fsfreeze", "--freeze", d.fs)
				defer command(t, os.Environ(), "/", "fsfreeze", "--unfreeze", d.fs)
				serves("hanging while running")
			}()
		}
		p.waitWhole(2 * time.Minute)
		p.wantClean()
	})
}

// filesOpenOn returns the files that the server has open on the file system of a directory.
func (p *process) filesOpenOn(dir string) (names []string) {
	var want, got syscall.Stat_t
	testkit.Must(p.t, syscall.Stat(dir, &want))
	links, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.cmd.Process.Pid))
	testkit.Must(p.t, err)
	for _, link := range links {
		if name, err := os.Readlink(link); err == nil && syscall.Stat(link, &got) == nil && got.Dev == want.Dev {
			names = append(names, name)
		}
	}
	return names
}
