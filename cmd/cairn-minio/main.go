// Command cairn-minio provides the commands of the image cairn-minio, for service definitions that were written for
// MinIO: see docs/guides/minio-image.md. It acts as minio, mc, curl or docker-entrypoint.sh, by the name it is called with.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"cairn/cmd/cairn-minio/cmdline"
	"cairn/cmd/cairn-minio/curl"
	"cairn/cmd/cairn-minio/mc"
	"cairn/cmd/cairn-minio/minio"
)

// retryTimeout is how long mc waits for a server that is still starting.
const retryTimeout = 15 * time.Second

func main() {
	name, args := filepath.Base(os.Args[0]), os.Args[1:]
	if name == "docker-entrypoint.sh" || name == "cairn-minio" {
		name, args = entrypoint(args)
		if !isOwnCommand(name) {
			os.Exit(execute(name, args))
		}
	}
	if name != "minio" {
		exitOnSignal()
	}
	switch name {
	case "minio":
		os.Exit(minio.Run(args, os.Stdout, os.Stderr))
	case "mc", "mcli":
		env := mc.Env{Getenv: os.Getenv, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, RetryTimeout: retryTimeout, Local: minio.Local}
		os.Exit(mc.Run(context.Background(), args, env))
	case "curl":
		os.Exit(curl.Run(context.Background(), args, os.Stdout, os.Stderr))
	}
	fmt.Fprintf(os.Stderr, "cairn-minio: unknown name %s: call this program as minio, mc, curl or docker-entrypoint.sh\n", name)
	os.Exit(2)
}

func isOwnCommand(name string) bool {
	return name == "minio" || name == "mc" || name == "mcli" || name == "curl"
}

// entrypoint returns the program for the command of a container. The image replaces both the server's and the client's
// image, so a command may begin with an argument of either, or with the name of a program.
func entrypoint(args []string) (name string, rest []string) {
	switch {
	case len(args) > 0 && isOwnCommand(args[0]):
		return args[0], args[1:]
	case mc.IsCommand(args):
		return "mc", args
	case len(args) == 0 || cmdline.IsFlag(args[0]) || args[0] == "server" || args[0] == "gateway":
		return "minio", args
	}
	return args[0], args[1:]
}

// execute replaces this process. If that fails, it returns the status that a shell would.
func execute(name string, args []string) int {
	path, err := exec.LookPath(name)
	if err != nil {
		fmt.Fprintf(os.Stderr, "cairn-minio: %q is not a program in this image, and not a supported command of minio or mc "+
			"(docs/guides/minio-image.md)\n", name)
		return 127
	}
	err = syscall.Exec(path, append([]string{name}, args...), os.Environ())
	fmt.Fprintf(os.Stderr, "cairn-minio: cannot run %s: %v\n", path, err)
	return 126
}

// exitOnSignal ends the process with the usual status for a signal. The kernel does not do that for the first process
// of a container.
func exitOnSignal() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() { os.Exit(128 + int((<-signals).(syscall.Signal))) }()
}
