// Package clitest runs cairn's commands in the test's process.
package clitest

import (
	"context"

	"cairn/cmd/cairn/cli"
	"cairn/test/testkit"
)

// Run runs a command, and returns its exit code and output. It ignores deps.Stdout and deps.Stderr.
func Run(ctx context.Context, deps cli.Deps, args ...string) (code int, stdout, stderr string) {
	var out, errOut testkit.LogBuffer
	deps.Stdout, deps.Stderr = &out, &errOut
	code = cli.Run(ctx, args, deps)
	return code, out.String(), errOut.String()
}
