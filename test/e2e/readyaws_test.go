//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"cairn/test/testkit"
)

// readySocket is the variable by which this test program is told to be the aws command, and where it runs.
const readySocket = "E2E_READY_AWS"

// readyAWS gives an aws command that does what cli does, for tests that call it often: of the second of a processor
// that a call takes, three quarters are Python reading aws-cli, which scripts/ready_aws.py does once. One that Python
// can't run, as AWS's own binaries of version 2, stays as it is.
func readyAWS(t *testing.T, cli string) string {
	t.Helper()
	script, python := pythonOf(cli)
	if python == "" {
		return cli
	}
	dir, err := os.MkdirTemp("", "aws") // t.TempDir's names are too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.SetUnlinkOnClose(false)
	in, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	cmd := exec.Command(python, testkit.RepoPath("test", "e2e", "scripts", "ready_aws.py"), script)
	cmd.Stdin, cmd.Env = in, append(os.Environ(), "LC_ALL=C.UTF-8", "HOME="+dir) // aws-cli looks once where it keeps sessions
	left, here, err := os.Pipe()                                                 // closed whatever way this process ends
	if err != nil {
		t.Fatal(err)
	}
	defer left.Close()
	cmd.ExtraFiles = []*os.File{left}
	var log strings.Builder
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		here.Close()
		_ = cmd.Wait()
		if t.Failed() && log.Len() > 0 {
			t.Logf("aws-cli made ready: %s", log.String())
		}
	})
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	aws := filepath.Join(dir, "aws")
	if err := os.WriteFile(aws, fmt.Appendf(nil, "#!/bin/sh\n%s=%s exec %s \"$@\"\n", readySocket, socket, self), 0o755); err != nil {
		t.Fatal(err)
	}
	return aws
}

// pythonOf finds the script behind an aws command and the Python that it names; "" if it is none.
func pythonOf(cli string) (script, python string) {
	path, err := exec.LookPath(cli)
	if err != nil {
		return "", ""
	}
	if strings.Contains(path, "/shims/") { // pyenv's choice of a version
		out, err := exec.Command("pyenv", "which", "aws").Output()
		if err != nil {
			return "", ""
		}
		path = strings.TrimSpace(string(out))
	}
	f, err := os.Open(path)
	if err != nil {
		return "", ""
	}
	defer f.Close()
	head := make([]byte, 256)
	n, _ := f.Read(head)
	line, _, _ := strings.Cut(string(head[:n]), "\n")
	python, ok := strings.CutPrefix(line, "#!")
	if !ok || !strings.Contains(filepath.Base(python), "python") || strings.Contains(python, " ") {
		return "", ""
	}
	return path, python
}

// askReadyAWS is the aws command: it hands over all that a process has, and ends as the command did.
func askReadyAWS(socket string) int {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 255
	}
	env := map[string]string{}
	for _, kv := range os.Environ() {
		if name, value, ok := strings.Cut(kv, "="); ok && name != readySocket {
			env[name] = value
		}
	}
	dir, err := os.Getwd()
	if err == nil {
		var command []byte
		if command, err = json.Marshal(map[string]any{"args": os.Args[1:], "env": env, "dir": dir}); err == nil {
			_, _, err = conn.WriteMsgUnix(append(command, '\n'), syscall.UnixRights(0, 1, 2), nil)
		}
	}
	code := []byte{255}
	if err == nil {
		_, err = conn.Read(code)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "aws-cli made ready did not answer:", err)
	}
	return int(code[0])
}
