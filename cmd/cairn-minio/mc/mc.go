// Package mc implements the commands that init containers and health checks use to prepare an S3 store, with the
// command lines and exit codes that their scripts expect from a program named mc.
package mc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"cairn/cmd/cairn-minio/client"
	"cairn/cmd/cairn-minio/cmdline"
	"cairn/s3api/auth/sigv4"
	"cairn/storage/base/terminal"
)

// Env contains the surroundings of a command.
type Env struct {
	Getenv         func(string) string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	RetryTimeout   time.Duration // see client.Client
	// Local returns the alias "local", which exists without being set.
	Local func() (url string, keys sigv4.Keys)
}

const globalFlags cmdline.Flags = "config-dir|C= quiet|q json insecure no-color debug disable-pager|dp help|h"

// call is one invocation of a command.
type call struct {
	cmdline.Line // without the words of the command's name
	Env
	ctx     context.Context
	clients map[string]*client.Client // by alias
}

// Run returns the exit code: 0, or 1 for any failure.
func Run(ctx context.Context, args []string, env Env) int {
	c := &call{Env: env, ctx: ctx, clients: map[string]*client.Client{}}
	err := c.run(args)
	for _, cl := range c.clients {
		cl.Close()
	}
	switch {
	case err == nil:
		return 0
	case c.Has("json"):
		_ = c.print(fields{"status": "error", "error": fields{"message": err.Error()}}, "") // the exit code reports the failure
	default:
		terminal.Fprintf(env.Stderr, "mc: %s\n", terminal.Indent(err.Error(), "  "))
	}
	return 1
}

func (c *call) run(args []string) error {
	words := leadingWords(args)
	if len(words) == 0 && (slices.Contains(args, "--version") || slices.Contains(args, "-v")) {
		return c.print(nil, "mc of cairn-minio")
	}
	cmd, name := findCommand(words)
	if cmd == nil {
		if len(words) == 0 || words[0] == "help" || slices.Contains(args, "--help") || slices.Contains(args, "-h") {
			return c.help()
		}
		return unsupported(words)
	}
	var err error
	if c.Line, err = cmdline.Parse(args, globalFlags+" "+cmd.flags); err != nil {
		return fmt.Errorf("%s: %w. Usage: %s", name, err, cmd.usage())
	}
	if c.Has("help") {
		return c.print(nil, "%s", cmd.usage())
	}
	c.Words = c.Words[min(len(c.Words), len(strings.Fields(name))):]
	if !cmd.accepts(len(c.Words)) {
		return fmt.Errorf("%s: wrong number of arguments (is a variable empty?). Usage: %s", name, cmd.usage())
	}
	if c.Has("preserve") {
		terminal.Fprintf(c.Stderr, "mc: --preserve has no effect: file attributes, tags, locks and bucket settings are not copied.\n")
	}
	if err := cmd.run(c); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// leadingWords returns the arguments that are not flags. It is exact only up to the end of the command's name, because
// the flags of the command are not known yet.
func leadingWords(args []string) (words []string) {
	for i := 0; i < len(args); i++ {
		if !cmdline.IsFlag(args[i]) {
			words = append(words, args[i])
		} else if _, takesValue := globalFlags.Find(strings.TrimLeft(args[i], "-")); takesValue {
			i++
		}
	}
	return words
}

// IsCommand reports whether the arguments begin with a command of mc, whether or not it is supported.
func IsCommand(args []string) bool {
	words := leadingWords(args)
	if len(words) == 0 {
		return false
	}
	return slices.ContainsFunc(slices.Concat(commandNames(), slices.Collect(maps.Keys(alternatives()))), func(name string) bool {
		return strings.Fields(name)[0] == words[0]
	})
}

func (c *call) help() error {
	text := "This is the small mc of cairn-minio, for init containers and health checks. See docs/guides/minio-image.md.\n"
	for _, cmd := range commands() {
		text += "\n  " + cmd.usage()
	}
	return c.print(nil, "%s", terminal.Formatted(text))
}

// fields are the members of a JSON result.
type fields map[string]any

// print writes one result: as text, or with --json as one line of JSON.
func (c *call) print(result fields, format string, args ...any) error {
	if !c.Has("json") {
		_, err := terminal.Fprintf(c.Stdout, format+"\n", args...)
		return err
	}
	all := fields{"status": "success"}
	maps.Copy(all, result)
	return terminal.NewEncoder(c.Stdout).Encode(all)
}

// forEachArg calls do for every argument, even after a failure.
func forEachArg(args []string, do func(arg string) error) error {
	var all []error
	for _, arg := range args {
		if err := do(arg); err != nil {
			all = append(all, fmt.Errorf("%s: %w", arg, err))
		}
	}
	return errors.Join(all...)
}
