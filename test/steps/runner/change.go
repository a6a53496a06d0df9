//go:build unix

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"cairn/test/steps"
)

// canBeLeftToTheReleaseCheck reports whether CI and the check of a change pass on a machine that cannot run the step.
func canBeLeftToTheReleaseCheck(r steps.Result) bool {
	return r.Step.HasGate(steps.Changed) || r.Missing == "history"
}

// runCI runs the steps of CI, or only lists them.
func runCI(out io.Writer, table *steps.Table, onlyPlan bool) (results []steps.Result, err error) {
	change, err := steps.FindChange(os.Getenv("CI_BASE"))
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "%d files %s.\n", len(change.Files), change.Source)
	chosen := table.ForCI(change.Files)
	list(out, "Steps of CI", chosen)
	if !onlyPlan {
		results, err = table.Run(out, chosen, steps.Quick)
	}
	listLeftOut(out, table.Except(chosen), change)
	return results, err
}

// check runs the packages and suites that a change can reach. Its arguments are "plan", which only lists them, and
// paths that take the place of the changed files.
func check(out io.Writer, table *steps.Table, args []string) (results []steps.Result, err error) {
	onlyPlan := len(args) > 0 && args[0] == "plan"
	if onlyPlan {
		args = args[1:]
	}
	var change steps.Change
	if len(args) > 0 {
		change, err = steps.ChangeOf(args)
	} else {
		change, err = steps.FindChange(os.Getenv("CI_BASE"))
	}
	if err != nil {
		return nil, err
	}
	reach, err := steps.ReachOf(change.Files)
	if err != nil {
		return nil, err
	}
	changed := strings.Join(reach.Changed, " ")
	reached := strings.Join(reach.Reached, " ")
	if err := errors.Join(os.Setenv("CHANGED", changed), os.Setenv("REACHED", reached)); err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "%d files %s.\n", len(change.Files), change.Source)
	fmt.Fprintf(out, "\nChanged packages: %s\n\nPackages whose tests they reach: %s\n", changed, reached)
	chosen := table.ForCheck(change.Files)
	list(out, "Steps for this change", chosen)
	if !onlyPlan {
		results, err = table.Run(out, chosen, steps.Quick)
	}
	fmt.Fprintf(out, "\nLeft out, because the change cannot reach them: the tests of %d packages\n", reach.Others)
	listLeftOut(out, table.Except(chosen), change)
	return results, err
}

// listLeftOut names the steps that a run has not chosen, each in the first group to which it belongs.
func listLeftOut(out io.Writer, left []steps.Step, change steps.Change) {
	for _, group := range []struct {
		title    string
		contains func(steps.Step) bool
	}{
		{"although they cover the changed files. Run them by name", func(s steps.Step) bool { return s.Covers(change.Files...) }},
		{"until CI runs them", func(s steps.Step) bool { return s.HasGate(steps.Always) }},
		{"until the release check runs them", func(s steps.Step) bool { return s.HasGate(steps.Release, steps.Fresh) }},
		{"because they are searches, or run only by name", func(steps.Step) bool { return true }},
	} {
		var names []string
		left = slices.DeleteFunc(left, func(s steps.Step) bool {
			belongs := group.contains(s)
			if belongs {
				names = append(names, s.Name)
			}
			return belongs
		})
		if len(names) > 0 {
			fmt.Fprintf(out, "\nLeft out, %s: %s\n", group.title, strings.Join(names, " "))
		}
	}
}
