//go:build unix

// Command runner runs the checks of .ci/steps, which also lists its arguments. .ci/run builds and starts it.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"cairn/test/steps"
)

func main() {
	if err := run(os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(out io.Writer, args []string) error {
	text, err := os.ReadFile(".ci/steps")
	if err != nil {
		return err
	}
	table, err := steps.Parse(string(text))
	if err != nil {
		return err
	}
	var results []steps.Result
	switch command := strings.Join(args, " "); command {
	case "", "plan":
		chosen, deferred := table.ForChange(steps.ChangedFiles(os.Getenv("CI_BASE")))
		list(out, "Steps for this change", chosen)
		if command == "" {
			results, err = table.Run(out, chosen, false)
		}
		list(out, "NOT RUN, because they exceed the budget, and left to the release check", deferred)
	case "release":
		results, err = table.Run(out, table.ForRelease(), true)
	case "results":
		results, err = steps.Recorded(table.ForRelease())
	default:
		var named []steps.Step
		if named, err = table.Named(args); err == nil {
			results, err = table.Run(out, named, false)
		}
	}
	if len(results) == 0 {
		return err
	}
	return errors.Join(err, report(out, results, len(args) == 0))
}

func list(out io.Writer, title string, all []steps.Step) {
	if len(all) > 0 {
		fmt.Fprintf(out, "\n%s (about %v):\n", title, steps.Total(all))
	}
	for _, s := range all {
		fmt.Fprintf(out, "  %s (%v)\n", s.Name, s.Expected)
	}
}

// report prints the results, and returns an error unless they are sufficient. CI accepts a machine that cannot run a
// step of the gate changed, and a clone without history.
func report(out io.Writer, results []steps.Result, ci bool) error {
	var open []string
	for _, r := range results {
		if r.Outcome == steps.Failed { // again, because many viewers show only the end
			summary, _ := exec.Command("awk", "-f", "test/scripts/failures.awk", r.Log).Output() // the table names the log
			fmt.Fprintf(out, "\n== FAILED: %s\n%.6000s", r.Step.Name, summary)
		}
		excused := ci && r.Outcome == steps.NotRun && (r.Step.Gate == steps.Changed || r.Missing == "history")
		if r.Outcome != steps.Passed && !excused {
			open = append(open, r.Step.Name)
		}
	}
	steps.Print(out, results)
	if len(open) > 0 {
		return fmt.Errorf("these steps have not passed: %s", strings.Join(open, " "))
	}
	return nil
}
