//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// host is a second address of the loopback interface. In a container, MinIO forms no cluster on 127.0.0.1.
const host = "192.0.2.1"

// isolate runs this command again with a network and mounts of its own. There, all ports are free, even during other
// runs, and the servers have no connection to the outside.
func isolate(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append(os.Args[1:], "--isolated")...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("cannot create a network namespace, which needs root: %w", err)
	}
	return cmd.Wait()
}

// configureLoopback starts the loopback interface of a new namespace, and adds host to it.
func configureLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	link, linkErr := unix.NewIfreq("lo")
	alias, aliasErr := unix.NewIfreq("lo:1")
	if err := errors.Join(linkErr, aliasErr); err != nil {
		return err
	}
	link.SetUint16(unix.IFF_UP)
	return errors.Join(
		unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, link),
		alias.SetInet4Addr(netip.MustParseAddr(host).AsSlice()),
		unix.IoctlIfreq(fd, unix.SIOCSIFADDR, alias))
}
