//go:build linux

package wan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/net"

// Host is a network namespace. Its traffic to its own address uses no link.
type Host struct {
	Addr      netip.Addr
	namespace *os.File
	tun       *os.File
}

func newHost(addr netip.Addr, mtu int) (*Host, error) {
	h := &Host{Addr: addr}
	err := restoringNamespace(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if h.namespace, err = os.Open(threadNamespace); err != nil {
			return err
		}
		h.tun, err = openTun("wan")
		return err
	})
	if err == nil {
		// The route names Linux's usual congestion control, so that results do not depend on this machine's choice.
		err = h.IP("link set lo up", fmt.Sprintf("address add %s/32 dev wan", addr),
			fmt.Sprintf("link set wan mtu %d txqueuelen %d up", mtu, maxInFlight), "route add "+subnet+" dev wan congctl cubic")
	}
	if err != nil {
		h.close()
		return nil, fmt.Errorf("cannot create a network namespace, which needs root and /dev/net/tun: %w", err)
	}
	return h, nil
}

func openTun(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	// Go's poller works only if it gets the descriptor after the ioctl, so os.OpenFile is of no use.
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// restoringNamespace calls fn, which may change the namespace of its thread, and then changes it back.
func restoringNamespace(fn func() error) error {
	runtime.LockOSThread()
	original, err := os.Open(threadNamespace)
	if err == nil {
		defer original.Close()
		err = fn()
		if stuck := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET); stuck != nil {
			return errors.Join(err, stuck) // the thread stays locked, so that no other goroutine gets it
		}
	}
	runtime.UnlockOSThread()
	return err
}

// NamespacePath returns a file by which other processes can refer to the namespace.
func (h *Host) NamespacePath() string {
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), h.namespace.Fd())
}

// CommandPrefix returns the beginning of a command line that runs on the host.
func (h *Host) CommandPrefix() []string {
	return []string{"nsenter", "--net=" + h.NamespacePath(), "--"}
}

// Command prepares a process on the host.
func (h *Host) Command(ctx context.Context, line ...string) *exec.Cmd {
	line = append(h.CommandPrefix(), line...)
	return exec.CommandContext(ctx, line[0], line[1:]...)
}

// IP runs commands of ip(8) on the host.
func (h *Host) IP(commands ...string) error {
	cmd := h.Command(context.Background(), "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q failed with %w and printed %q", commands, err, out)
	}
	return nil
}

// DialContext connects from the host. The address must be numeric, because Go resolves names on other threads.
func (h *Host) DialContext(ctx context.Context, network, address string) (conn net.Conn, err error) {
	remote, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	err = restoringNamespace(func() (err error) {
		if err = unix.Setns(int(h.namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = new(net.Dialer).DialContext(ctx, network, remote.String())
		}
		return err
	})
	return conn, err
}

func (h *Host) close() {
	h.tun.Close()
	h.namespace.Close()
}
