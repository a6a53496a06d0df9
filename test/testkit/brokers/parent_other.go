//go:build !linux

package brokers

import (
	"os/exec"
	"syscall"
)

// endWithParent does nothing on this system: only the test's cleanup ends the process.
func endWithParent(*exec.Cmd, syscall.Signal) {}
