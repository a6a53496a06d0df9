//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// drives is the benchmark's handle of a running simulation.
type drives struct {
	simulation
	process *exec.Cmd
	stdin   io.Closer
}

func startDrives(slow, fast, mebibytes int) (*drives, error) {
	dir, err := os.MkdirTemp("", "cairn-disks-")
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("/proc/self/exe", "simulate", "--dir", dir, "--slow", strconv.Itoa(slow), "--fast", strconv.Itoa(fast), "--mebibytes", strconv.Itoa(mebibytes))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setsid: true}
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	if err = errors.Join(inErr, outErr); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	d := &drives{simulation{dir, slow, fast, mebibytes}, cmd, stdin}
	if _, err := stdout.Read(make([]byte, 1)); err != nil {
		return nil, fmt.Errorf("the simulated disks did not start: %w", d.close())
	}
	return d, nil
}

func (d *drives) close() error { return errors.Join(d.stdin.Close(), d.process.Wait()) }

// counters returns the sum over the hard disks.
func (d *drives) counters() (sum counters, err error) {
	text := make([]byte, 256)
	for i := range d.Slow {
		n, err := unix.Getxattr(d.diskFile(i), countersAttribute, text)
		if err != nil {
			return sum, err
		}
		var c counters
		if err := json.Unmarshal(text[:n], &c); err != nil {
			return sum, err
		}
		sum.add(c, 1)
	}
	return sum, nil
}

// sync writes the dirty pages of the hard disks, so that a row does not pay for the previous one.
func (d *drives) sync() error {
	var g errgroup.Group
	for i := range d.Slow {
		g.Go(func() error { return withFile(d.mountPoint(i), unix.Syncfs) })
	}
	return g.Wait()
}

// dropCache removes the files of the hard disks from the page cache.
func (d *drives) dropCache() error {
	err := d.sync()
	for i := range d.Slow {
		err = errors.Join(err, eachFile(d.mountPoint(i), func(path string) error {
			return withFile(path, func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) })
		}))
	}
	return err
}

// erase empties a drive.
func (d *drives) erase(i int) error {
	entries, err := os.ReadDir(d.mountPoint(i))
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(d.mountPoint(i), e.Name())))
	}
	return err
}

// usedBytes returns the size of the files in dir, without holes and without space that is allocated beyond their ends.
func usedBytes(dir string) (sum int64, err error) {
	err = eachFile(dir, func(path string) error {
		var stat unix.Stat_t
		err := unix.Stat(path, &stat)
		sum += min(stat.Size, stat.Blocks*512)
		return err
	})
	return sum, err
}

// eachFile visits the files in and below dir, except files that a server deletes in the meantime.
func eachFile(dir string, visit func(path string) error) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			err = visit(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func withFile(path string, use func(fd int) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(int(f.Fd()))
}
