//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"golang.org/x/sys/unix"
)

// simulation is a set of drives, each a loop device with ext4 and an image in memory. The hard disks come first.
type simulation struct {
	Dir        string
	Slow, Fast int
	Mebibytes  int // expected to be written to all hard disks
}

func (s simulation) mountPoint(i int) string { return filepath.Join(s.Dir, "drive"+strconv.Itoa(i)) }
func (s simulation) fuseDir() string         { return filepath.Join(s.Dir, "fuse") }
func (s simulation) diskFile(i int) string   { return filepath.Join(s.fuseDir(), strconv.Itoa(i)) }

// serve mounts the drives, prints a line, and removes everything when its standard input ends. It runs in a process of
// its own, so it cleans up even if the benchmark is killed.
func (s simulation) serve() (err error) {
	signal.Ignore(syscall.SIGPIPE)
	defer func() { err = errors.Join(err, os.RemoveAll(s.Dir)) }()
	images := make([]*os.File, s.Slow+s.Fast)
	for i := range images {
		if images[i], err = newImage(); err != nil {
			return err
		}
		defer images[i].Close()
	}
	if err := s.mountFUSE(images[:s.Slow]); err != nil {
		return fmt.Errorf("cannot mount a FUSE file system: %w", err)
	}
	defer func() { err = errors.Join(err, unmount(s.fuseDir())) }()
	for i, image := range images {
		file, dir := image.Name(), s.mountPoint(i)
		if i < s.Slow {
			file = s.diskFile(i)
		}
		if err := mountLoop(file, dir); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, unmount(dir)) }()
		if err := os.Remove(filepath.Join(dir, "lost+found")); err != nil {
			return err
		}
	}
	fmt.Println()
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// newImage returns a file in memory with an empty file system. Other processes can open it by its name.
func newImage() (*os.File, error) {
	fd, err := unix.MemfdCreate("disk", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	image := os.NewFile(uintptr(fd), fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd))
	if err = image.Truncate(diskBytes); err == nil {
		_, err = output(exec.Command("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image.Name()))
	}
	return image, err
}

func (s simulation) mountFUSE(images []*os.File) error {
	if err := os.Mkdir(s.fuseDir(), 0o700); err != nil {
		return err
	}
	pool, err := newBlockPool(s.Mebibytes * mib)
	if err != nil {
		return err
	}
	root := &fs.Inode{}
	_, err = fs.Mount(s.fuseDir(), root, &fs.Options{
		DirectMount: true, DisableSplice: true, MaxWrite: 1 << 20,
		OnAdd: func(ctx context.Context) {
			for i, image := range images {
				root.AddChild(strconv.Itoa(i), root.NewPersistentInode(ctx, &disk{medium: medium{image: image, pool: pool}}, fs.StableAttr{}), false)
			}
		},
	})
	return err
}

// mountLoop mounts an image. The kernel releases its loop device when it is unmounted.
func mountLoop(file, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	_, err := output(exec.Command("mount", "--no-canonicalize", "-t", "ext4", "-o", "loop,noatime", file, dir))
	return err
}

// unmount waits until dir is no longer in use. It runs a command, because a process that waits for its own FUSE file
// system cannot be killed.
func unmount(dir string) error {
	return retry(context.Background(), func() error {
		_, err := output(exec.Command("umount", dir))
		return err
	})
}
