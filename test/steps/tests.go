package steps

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Tests is what go test -v has reported in a step.
type Tests struct {
	Passed  []string          // without subtests. Tests of different packages may have the same name
	Failed  int               // without subtests
	Skipped map[string]string // the reason for each test or subtest
}

// testOutput reads the output of a step, and passes it on in whole lines.
type testOutput struct {
	out     io.Writer
	verbose bool // also pass on the lines that only go test -v prints

	rest     []byte            // the beginning of a line
	current  string            // the test to which messages belong
	messages map[string]string // the last one of each running test
	tests    Tests
}

func (o *testOutput) Write(p []byte) (int, error) {
	o.rest = append(o.rest, p...)
	for {
		line, rest, found := bytes.Cut(o.rest, []byte("\n"))
		if !found {
			return len(p), nil
		}
		o.rest = rest
		if isDetail := o.read(string(line)); isDetail && !o.verbose {
			continue
		}
		if _, err := fmt.Fprintf(o.out, "%s\n", line); err != nil {
			return 0, err
		}
	}
}

// read takes note of a line, and reports whether it is a detail that a reader needs only after a failure.
func (o *testOutput) read(line string) bool {
	if o.messages == nil {
		o.messages, o.tests.Skipped = map[string]string{}, map[string]string{}
	}
	words := strings.Fields(line)
	isIndented := strings.HasPrefix(line, "    ")
	switch {
	case len(words) == 3 && words[0] == "===":
		o.current = words[2]
	case len(words) == 4 && words[0] == "---":
		result, name := words[1], words[2]
		switch {
		case result == "SKIP:":
			o.tests.Skipped[name] = o.messages[name]
		case result == "PASS:" && !isIndented:
			o.tests.Passed = append(o.tests.Passed, name)
		case result == "FAIL:" && !isIndented:
			o.tests.Failed++
		}
		delete(o.messages, name)
		return result != "FAIL:"
	case isIndented:
		if _, message, found := strings.Cut(line, ": "); found && strings.Contains(words[0], ".go:") {
			o.messages[o.current] = message
		}
	default:
		return line == "PASS" || strings.HasPrefix(line, "=== ") || strings.HasPrefix(line, "?   \t")
	}
	return true
}

// finish passes on an incomplete last line, and returns the tests.
func (o *testOutput) finish() Tests {
	if len(o.rest) > 0 {
		fmt.Fprintln(o)
	}
	return o.tests
}

// PrintTests writes the number of tests, and names those that were skipped and have not passed in another step.
func PrintTests(out io.Writer, results []Result) {
	skipped := map[string]string{}
	var passed, failed int
	for _, r := range results {
		maps.Copy(skipped, r.Tests.Skipped)
		passed += len(r.Tests.Passed)
		failed += r.Tests.Failed
	}
	for _, r := range results {
		for _, name := range r.Tests.Passed {
			delete(skipped, name)
		}
	}
	byReason := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(skipped)) {
		reason := skipped[name]
		byReason[reason] = append(byReason[reason], name)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		fmt.Fprintf(out, "\nSkipped (%s): %s\n", reason, strings.Join(byReason[reason], " "))
	}
	if passed+failed+len(skipped) > 0 {
		fmt.Fprintf(out, "\ntests: %d passed, %d failed, %d skipped\n", passed, failed, len(skipped))
	}
}
