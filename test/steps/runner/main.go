//go:build unix

// Command runner runs the checks of .ci/steps, which also lists its arguments. .ci/run builds and starts it.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/test/steps"
)

func main() {
	if err := run(os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(out io.Writer, args []string) error {
	table, err := steps.Load(".")
	if err != nil {
		return err
	}
	var results []steps.Result
	optional := func(steps.Result) bool { return false }
	command := strings.Join(args, " ")
	if len(args) > 0 && args[0] == "check" {
		command = "check"
	}
	switch command {
	case "check":
		optional = canBeLeftToTheReleaseCheck
		results, err = check(out, table, args[1:])
	case "", "plan":
		optional = canBeLeftToTheReleaseCheck
		results, err = runCI(out, table, command == "plan")
	case "release":
		results, err = table.Run(out, table.ForRelease(), steps.Strict)
	case "explore":
		optional = func(steps.Result) bool { return true }
		results, err = explore(out, table, cmp.Or(os.Getenv("MINUTES"), "30"))
	case "results":
		results, err = steps.Recorded(table.ForRelease())
	default:
		var named []steps.Step
		if named, err = table.Named(args); err == nil {
			results, err = table.Run(out, named, steps.Verbose)
		}
	}
	if len(results) == 0 {
		return err
	}
	return errors.Join(err, report(out, results, optional))
}

func explore(out io.Writer, table *steps.Table, minutes string) ([]steps.Result, error) {
	n, err := strconv.ParseUint(minutes, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("MINUTES is %q: use a whole number up to 65535, as in make explore MINUTES=30", minutes)
	}
	results, deferred, err := table.Explore(out, time.Duration(n)*time.Minute)
	list(out, "Left for later runs", deferred)
	if err == nil && !slices.ContainsFunc(results, func(r steps.Result) bool { return r.Outcome != steps.NotRun }) {
		err = fmt.Errorf("no search that this machine can run fits into MINUTES=%d: allow more time", n)
	}
	return results, err
}

func list(out io.Writer, title string, all []steps.Step) {
	if len(all) > 0 {
		fmt.Fprintf(out, "\n%s (about %v):\n", title, steps.Total(all))
	}
	for _, s := range all {
		fmt.Fprintf(out, "  %s (%v)\n", s.Name, s.Expected)
	}
}

// report prints the results, and returns an error unless they are sufficient. A step that this machine cannot run
// is accepted only if it is optional.
func report(out io.Writer, results []steps.Result, optional func(steps.Result) bool) error {
	var open []string
	for _, r := range results {
		if r.Outcome == steps.Failed { // again, because many viewers show only the end
			summary, _ := exec.Command("awk", "-f", "test/scripts/failures.awk", r.Log).Output() // the table names the log
			fmt.Fprintf(out, "\n== FAILED: %s\n%.6000s", r.Step.Name, summary)
		}
		excused := r.Outcome == steps.NotRun && optional(r)
		if r.Outcome != steps.Passed && !excused {
			open = append(open, r.Step.Name)
		}
	}
	steps.Print(out, results)
	steps.PrintTests(out, results)
	if len(open) > 0 {
		return fmt.Errorf("these steps have not passed: %s", strings.Join(open, " "))
	}
	return nil
}
