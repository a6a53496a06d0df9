// Command packaging makes the files of a release from the commit that is checked out: binaries, packages, images,
// checksums, and what is in them.
//
//	make dist        or, in this folder:        go run . --out ../bin/dist
//
// The same commit, Go release and packaging/go.sum give the same bytes, wherever and whenever they are made. The
// version is the commit's tag (v1.2.3), else one that names the commit and its time. It is a module of its own, so that
// its libraries are none of the server's.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
)

// defaultTargets are the systems a release is made for.
const defaultTargets = "linux/amd64,linux/arm64,darwin/arm64,windows/amd64"

func main() {
	out := flag.String("out", "../bin/dist", "the folder to make; what is in it goes")
	source := flag.String("source", "..", "the clone whose commit is built")
	targets := flag.String("targets", defaultTargets, "GOOS/GOARCH,... to build for")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := release(ctx, *source, *out, strings.Split(*targets, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "packaging:", err)
		os.Exit(1)
	}
}
