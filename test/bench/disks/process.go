//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// patience limits every request and every wait for a condition.
const patience = 2 * time.Minute

// output runs a command. Its error includes the command's standard error.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", cmd, err, stderr.String())
	}
	return strings.TrimSpace(string(out)), err
}

// retry calls try until it succeeds.
func retry(ctx context.Context, try func() error) error {
	for began := time.Now(); ; {
		if err := try(); err == nil || time.Since(began) > patience {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// processUsage returns the CPU time of a process, and its peak resident memory since the previous call.
func processUsage(pid int) (cpu time.Duration, peakKiB int64, err error) {
	dir := "/proc/" + strconv.Itoa(pid)
	stat, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return 0, 0, err
	}
	status, err := os.ReadFile(dir + "/status")
	if err != nil {
		return 0, 0, err
	}
	_, fields, _ := strings.Cut(string(stat), ") ")
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var user, system time.Duration // in ticks of 10 ms
	if _, err := fmt.Sscan(strings.Join(strings.Fields(fields)[11:13], " ")+peak, &user, &system, &peakKiB); err != nil {
		return 0, 0, err
	}
	return (user + system) * 10 * time.Millisecond, peakKiB, os.WriteFile(dir+"/clear_refs", []byte("5"), 0)
}
