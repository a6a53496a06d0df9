//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"log"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const tracingDir = "/sys/kernel/tracing"

// launcher starts the nodes of one store from a thread of its own. They inherit that thread's counters of syncs, and are
// killed when it ends.
type launcher struct {
	commands chan *exec.Cmd
	started  chan error
	counters []int // file descriptors
}

func newLauncher() *launcher {
	l := &launcher{commands: make(chan *exec.Cmd), started: make(chan error)}
	go func() {
		runtime.LockOSThread() // without an unlock, the thread ends with this goroutine
		l.started <- errors.Join(l.count("fsync"), l.count("fdatasync"))
		for cmd := range l.commands {
			l.started <- cmd.Start()
		}
	}()
	if err := <-l.started; err != nil {
		log.Printf("syncs are not counted: %v", err)
	}
	return l
}

// count opens a counter of a system call for the present thread and its future children.
func (l *launcher) count(call string) error {
	_ = unix.Mount("none", tracingDir, "tracefs", 0, "") // it may be mounted already
	text, err := os.ReadFile(tracingDir + "/events/syscalls/sys_enter_" + call + "/id")
	if err != nil {
		return err
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return err
	}
	event := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: id, Bits: unix.PerfBitInherit}
	event.Size = uint32(unsafe.Sizeof(event))
	fd, err := unix.PerfEventOpen(&event, 0, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
	if err != nil {
		return err
	}
	l.counters = append(l.counters, fd)
	return nil
}

func (l *launcher) start(cmd *exec.Cmd) error {
	l.commands <- cmd
	return <-l.started
}

// syncs returns the number of syncs of all processes that were started so far.
func (l *launcher) syncs() (total float64, err error) {
	for _, fd := range l.counters {
		var count [8]byte
		if _, err := unix.Read(fd, count[:]); err != nil {
			return 0, err
		}
		total += float64(binary.NativeEndian.Uint64(count[:]))
	}
	return total, nil
}

func (l *launcher) close() (err error) {
	close(l.commands)
	for _, fd := range l.counters {
		err = errors.Join(err, unix.Close(fd))
	}
	return err
}
