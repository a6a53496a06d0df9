//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"cairn/test/testkit"
)

// tour reads the commands of README.md: the block that starts the server and those that follow. Blocks marked
// "tour: local" need that server's directory, and the others work with any store.
func tour(t *testing.T) (server string, blocks []string) {
	t.Helper()
	text, err := os.ReadFile(testkit.RepoPath("README.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?s)<!-- tour(: server|: local)? -->\n```sh\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		if m[1] == ": server" {
			server = m[2]
		} else {
			blocks = append(blocks, m[2])
		}
	}
	if server == "" || len(blocks) < 3 {
		t.Fatalf("README.md has no tour: %q, %d blocks", server, len(blocks))
	}
	return server, blocks
}

// TestTour is the README's tour in a fresh clone, word for word but for the folder of its
// copies; its ports come from the environment. So it meets neither a server nor a tour of somebody's. The server runs
// in a terminal, as a reader's does: only there it shows the keys.
func TestTour(t *testing.T) {
	server, blocks := tour(t)
	dir, copies := testkit.FreshClone(t), filepath.Join(t.TempDir(), "tour")
	// Compiling a new clone can take minutes. It must neither count as the server's start nor slow down parallel tests.
	compile := exec.CommandContext(t.Context(), "go", "build", "-o", os.DevNull, "./cmd/cairn")
	compile.Dir, compile.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	t.Parallel()
	server = strings.ReplaceAll(server, "/tmp/cairn-tour", copies)
	for i, block := range blocks {
		blocks[i] = strings.ReplaceAll(block, "/tmp/cairn-tour", copies)
	}
	ports := freePorts(t, 2)
	var env []string
	for _, kv := range (endpoint{}).env() {
		if !strings.HasPrefix(kv, "AWS_ACCESS") && !strings.HasPrefix(kv, "AWS_SECRET") && !strings.HasPrefix(kv, "AWS_ENDPOINT") && !strings.HasPrefix(kv, "AWS_DEFAULT") {
			env = append(env, kv)
		}
	}
	env = append(env, "PATH="+awsOnPath(t)+":"+os.Getenv("PATH"), "CAIRN_LISTEN="+ports[0], "CAIRN_ADMIN_LISTEN="+ports[1])

	log, err := os.Create(filepath.Join(t.TempDir(), "server.log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	// The shell ends its whole process group when its input does: also when this test is killed.
	cmd := exec.Command("bash", "-c", "{ "+server+"} </dev/null & cat; kill -TERM 0; wait")
	screen, tty := terminal(t)
	t.Cleanup(func() { screen.Close() })
	go io.Copy(log, screen) // until nobody has the terminal open any more
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, env, tty, tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	tty.Close()
	ended := make(chan struct{})
	go func() { cmd.Wait(); close(ended) }()
	t.Cleanup(func() {
		input.Close()
		for end := time.Now().Add(30 * time.Second); portTaken(ports[0]); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				t.Error("the server does not stop")
				syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
				break
			}
		}
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("the server's output:\n%s", text)
		}
	})
	paste := printedLines(t, log.Name(), ended)
	t.Logf("to paste:\n%s", paste)
	waitPort(t, ports[0])

	var shown strings.Builder
	for i, block := range blocks {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		cmd := exec.CommandContext(ctx, "bash", "-c", "set -euo pipefail\n"+paste+"\n"+block)
		cmd.Dir, cmd.Env = dir, env
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &out
		begin := time.Now()
		err := cmd.Run()
		cancel()
		text := out.String()
		if n := strings.LastIndex(text, "\r"); n >= 0 { // progress bars
			text = text[n+1:]
		}
		t.Logf("block %d (%s):\n%s%.3000s", i+1, time.Since(begin).Round(time.Second), block, text)
		if err != nil {
			t.Fatalf("block %d: %v\n%.3000s", i+1, err, out.String())
		}
		shown.Write(out.Bytes())
	}
	testkit.Excerpts(t)(shown.String())
	for _, want := range []string{"zone-b/drive-1", "100000000 big", `"StorageClass": "STANDARD_IA"`, "LifecycleTransition"} {
		if !strings.Contains(shown.String(), want) {
			t.Errorf("want the tour to show %q", want)
		}
	}
}

// terminal opens a pseudo terminal: screen has what is written to tty.
func terminal(t *testing.T) (screen, tty *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	return screen, tty
}

// printedLines waits for the three lines that the first start prints, as a user does.
func printedLines(t *testing.T, log string, ended <-chan struct{}) string {
	t.Helper()
	re := regexp.MustCompile(`(?m)^ +(export AWS_ACCESS_KEY_ID=.*)\n +(export AWS_ENDPOINT_URL=.*)\n +(aws .*)\n`)
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		text, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		if m := re.FindStringSubmatch(strings.ReplaceAll(string(text), "\r\n", "\n")); m != nil {
			return strings.Join(m[1:], "\n")
		}
		select {
		case <-ended:
			t.Fatalf("the server ended:\n%s", text)
		default:
		}
	}
	t.Fatal("the server printed no lines to paste")
	return ""
}

func portTaken(addr string) bool {
	l, err := net.Listen("tcp", addr)
	if err == nil {
		l.Close()
	}
	return err != nil
}

func waitPort(t *testing.T, addr string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
			return
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

// awsPath is where aws-cli is, and whether it knows AWS_ENDPOINT_URL. One that does not asks AWS itself wherever a
// command has no --endpoint-url.
func awsPath(t *testing.T) (path string, knowsEndpoint bool) {
	t.Helper()
	path, err := exec.LookPath(awsTool(t))
	if err != nil {
		t.Fatal(err)
	}
	out, err := probeOnce(awsTool(t), "--version")
	if err != nil {
		t.Fatal(err)
	}
	var major, minor int
	if _, err := fmt.Sscanf(string(out), "aws-cli/%d.%d", &major, &minor); err != nil {
		t.Fatalf("aws --version: %s", out)
	}
	return path, major == 1 && minor >= 29 || major == 2 && minor >= 13
}

// awsOnPath is a folder with the aws command that works. One from before
// AWS_ENDPOINT_URL gets --endpoint-url, as the README says it must.
func awsOnPath(t *testing.T) string {
	t.Helper()
	real, knows := awsPath(t)
	real = readyAWS(t, real)
	extra := ""
	if !knows {
		extra = `--endpoint-url "$AWS_ENDPOINT_URL" `
	}
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\nexec %s %s\"$@\"\n", real, extra)
	if err := os.WriteFile(filepath.Join(dir, "aws"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}
