//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// usage has counters that only grow while the nodes of a store run.
type usage struct {
	cpu, clientCPU, idleCPU time.Duration // of the store, this program, and the other stores
	syncs, readBytes        float64
}

// addDifference adds the growth from before to after.
func (u *usage) addDifference(before, after usage) {
	u.cpu += after.cpu - before.cpu
	u.clientCPU += after.clientCPU - before.clientCPU
	u.idleCPU += after.idleCPU - before.idleCPU
	u.syncs += after.syncs - before.syncs
	u.readBytes += after.readBytes - before.readBytes
}

// usage returns the counters of s and of the stores that are idle beside it.
func (s *store) usage(idle []*store) (usage, error) {
	syncs, syncsErr := s.launcher.syncs()
	read, readErr := s.sum("io", "read_bytes")
	u := usage{cpu: s.cpuTime(), clientCPU: cpuTime(os.Getpid()), syncs: syncs, readBytes: read}
	for _, other := range idle {
		u.idleCPU += other.cpuTime()
	}
	return u, errors.Join(s.exitError(), syncsErr, readErr)
}

func (s *store) cpuTime() (total time.Duration) {
	for _, p := range s.nodes {
		total += cpuTime(p.Pid)
	}
	return total
}

// cpuTime reads the clock of clock_getcpuclockid, which is more exact than /proc. It returns 0 if the process has ended.
func cpuTime(pid int) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &t); err != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

// sum adds up a field of a file in /proc over all nodes.
func (s *store) sum(file, field string) (total float64, err error) {
	for _, p := range s.nodes {
		value, err := p.field(file, field)
		if err != nil {
			return 0, err
		}
		total += value
	}
	return total, nil
}

// takePeakMiB returns the largest resident memory of any node since the previous call.
func (s *store) takePeakMiB() (peak float64, err error) {
	for _, p := range s.nodes {
		kibibytes, err := p.field("status", "VmHWM")
		if err != nil {
			return 0, err
		}
		peak = max(peak, kibibytes/kib)
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.Pid), []byte("5"), 0); err != nil {
			return 0, err
		}
	}
	return peak, nil
}

func (p *process) field(file, name string) (value float64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.Pid, file))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	_, err = fmt.Sscan(rest, &value)
	return value, err
}

// profile runs perf on the nodes until stop is called.
func (s *store) profile(file string) (stop func() error, err error) {
	var pids []string
	for _, p := range s.nodes {
		pids = append(pids, strconv.Itoa(p.Pid))
	}
	perf := exec.Command("perf", "record", "-q", "-N", "-g", "-e", "cpu-clock", "-F", "1999", "-o", file, "-p", strings.Join(pids, ","))
	if err := perf.Start(); err != nil {
		return nil, err
	}
	time.Sleep(time.Second) // perf does not say when it has attached
	return func() error {
		err := perf.Process.Signal(os.Interrupt)
		_ = perf.Wait() // it ends by that signal
		return err
	}, nil
}
