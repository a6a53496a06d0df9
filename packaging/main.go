// Command packaging creates the files of a release from the commit that is checked out: binaries, packages, images,
// the Helm chart, checksums, and lists of their contents.
//
//	make dist        or, in this directory:        go run . --out ../bin/dist
//
// The same commit, Go release and packaging/go.sum give the same bytes, wherever and whenever they are built. The
// version is the commit's tag (v1.2.3), or else the one in cmd/cairn/version.go. This is a separate module, so
// that the server does not depend on its libraries.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
)

// defaultTargets are the systems that a release is built for.
const defaultTargets = "linux/amd64,linux/arm64,darwin/arm64,windows/amd64"

func main() {
	out := flag.String("out", "../bin/dist", "the directory to create; its contents are replaced")
	source := flag.String("source", "..", "the clone whose commit is built")
	targets := flag.String("targets", defaultTargets, "GOOS/GOARCH,... to build for")
	toolchain := flag.String("toolchain", "",
		"the Go to build with, such as go1.27.0, or local for the installed one (default: the Dockerfile's)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := release(ctx, *source, *out, *toolchain, strings.Split(*targets, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "packaging:", err)
		os.Exit(1)
	}
}
