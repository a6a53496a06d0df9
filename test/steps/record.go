package steps

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"text/tabwriter"
)

// recordDir has a log of each run, and a file with the result for each key.
const recordDir = "bin/steps/"

// Outcome is how a step ended.
type Outcome string

// Only Passed counts for a release.
const (
	Passed Outcome = "passed"
	Failed Outcome = "FAILED"
	NotRun Outcome = "NOT RUN"
)

// Result is one run of a step.
type Result struct {
	Step       Step
	Outcome    Outcome
	Missing    string // the need that was not met
	Commit, Go string
	Seconds    float64
	CPUSeconds float64
	Log        string // its path
	Tests      Tests
}

func recordPath(s Step, key string) string { return recordDir + s.Name + "." + key + ".json" }

// load returns the recorded result for a key, which is NotRun if there is none.
func load(s Step, key string) (Result, error) {
	r := Result{Outcome: NotRun}
	data, err := os.ReadFile(recordPath(s, key))
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return r, fmt.Errorf("cannot read the result in %s: %w; delete the file", recordPath(s, key), err)
	}
	r.Step = s
	return r, nil
}

// save records a result. It never replaces a failure, because a test that fails by chance has found a bug.
func save(r Result, key string) error {
	if old, _ := load(r.Step, key); old.Outcome == Failed || old.Outcome == Passed && r.Outcome == NotRun {
		return nil
	}
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	path := recordPath(r.Step, key)
	if err := os.WriteFile(path+".new", data, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Recorded returns the results that the steps have for the present files.
func Recorded(steps []Step) (results []Result, err error) {
	files, err := readTree()
	for _, s := range steps {
		r, loadErr := load(s, files.key(s))
		results, err = append(results, r), errors.Join(err, loadErr)
	}
	return results, err
}

// Print writes a table of the results.
func Print(out io.Writer, results []Result) {
	count, seconds := map[Outcome]int{}, 0.0
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nstep\tresult\texpected\ttook\tCPU\ttests\tcommit\tGo\t")
	for _, r := range results {
		count[r.Outcome]++
		seconds += r.Seconds
		note := ""
		if r.Missing != "" {
			note = "needs " + r.Missing
		} else if r.Outcome == Failed {
			note = r.Log
		}
		fmt.Fprintf(w, "%s\t%s\t%.0fs\t%.0fs\t%.0fs\t%d\t%s\t%s\t%s\n",
			r.Step.Name, r.Outcome, r.Step.Expected.Seconds(), r.Seconds, r.CPUSeconds, len(r.Tests.Passed), r.Commit, r.Go, note)
	}
	w.Flush()
	fmt.Fprintf(out, "The durations add up to %.0f seconds.\n", seconds)
	fmt.Fprintf(out, "steps: %d passed, %d failed, %d skipped\n", count[Passed], count[Failed], count[NotRun])
}
