package brokers

import (
	"os/exec"
	"syscall"
)

// endWithParent makes the kernel send a signal to the process if the test program ends without running its cleanups.
func endWithParent(cmd *exec.Cmd, signal syscall.Signal) {
	cmd.SysProcAttr.Pdeathsig = signal
}
