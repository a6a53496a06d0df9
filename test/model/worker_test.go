//go:build integration

package model

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/shellenv"
)

// Each history runs in a process of its own: this test program with workerVariable set to a directory. So a panic or a
// hang of cairn is a result like any other, and can be shrunk.
const (
	workerVariable = "MODEL_WORKER_DIR"
	logVariable    = "MODEL_SERVER_LOG"

	// stallTimeout is the real time after which a worker without any event counts as hung. In CI, a worker gets only
	// a small share of a core while other tests are busy.
	stallTimeout = 10 * time.Minute
)

func TestMain(m *testing.M) {
	shellenv.Clear()
	if dir := os.Getenv(workerVariable); dir != "" {
		matchAll := func(_, _ string) (bool, error) { return true, nil }
		testing.Main(matchAll, []testing.InternalTest{{Name: "Worker", F: func(t *testing.T) { work(t, dir) }}}, nil, nil)
	}
	os.Exit(m.Run())
}

// work runs the script on the standard input, and writes its events to the standard output.
func work(t *testing.T, dir string) {
	text, err := io.ReadAll(os.Stdin)
	must(err)
	script, err := ParseScript(string(text))
	must(err)
	var serverLog io.Writer
	if os.Getenv(logVariable) != "" {
		serverLog = os.Stderr
	}
	events := json.NewEncoder(os.Stdout)
	var reported atomic.Bool
	report := func(e Event) {
		reported.Store(true)
		must(events.Encode(e))
	}
	go func() {
		for {
			before := cpuTime()
			time.Sleep(time.Second)
			isWorking := cpuTime()-before > 5*time.Millisecond // then a dump of all goroutines would only delay it
			if reported.Swap(false) || isWorking {
				continue
			}
			if waits := lastingStall(); waits != "" {
				if serverLog != nil { // the holder of the mutex may be any of them
					_ = pprof.Lookup("goroutine").WriteTo(serverLog, 2)
				}
				report(Event{Failure: &Failure{Stalled, waits}})
				os.Exit(0)
			}
		}
	}()
	jobs, done := make(chan func()), make(chan struct{})
	go func() {
		for job := range jobs {
			job()
			done <- struct{}{}
		}
	}()
	bubble.Test(t, func(*testing.T) {
		Run(script, dir, serverLog, report, func(job func()) {
			jobs <- job
			<-done
		})
		os.Exit(0)
	})
}

// cpuTime returns the processor time that this process has used.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// lastingStall returns stalledGoroutines if that stays the same. One sample can miss the holder of a mutex, because a
// goroutine leaves its bubble while it helps the garbage collector.
func lastingStall() string {
	waits := stalledGoroutines()
	if waits != "" {
		if time.Sleep(2 * time.Second); stalledGoroutines() != waits {
			return ""
		}
	}
	return waits
}

// stalledGoroutines returns "" unless all goroutines of the bubble are blocked, and some of them by a mutex. Then it
// returns the functions in which they wait for a mutex or sleep.
func stalledGoroutines() string {
	dump := make([]byte, 16<<20)
	var locking, sleeping []string
	for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
		state, frames, _ := strings.Cut(stack, "\n")
		function := regexp.MustCompile(`(?m)^(cairn|github\.com)/\S+\(`).FindString(frames)
		switch {
		case !strings.Contains(state, "synctest bubble"):
		case strings.Contains(state, "Mutex"):
			locking = append(locking, strings.TrimSuffix(function, "("))
		case strings.Contains(state, "sleep (durable)"):
			sleeping = append(sleeping, strings.TrimSuffix(function, "("))
		case !strings.Contains(state, "durable"):
			return ""
		}
	}
	if len(locking) == 0 {
		return ""
	}
	return fmt.Sprintf("%v wait for a mutex while %v sleep", locking, sleeping)
}

// result is what happened in one run of a script.
type result struct {
	ran      Script // without the steps that were skipped or not reached
	failures []finding
	commands []string
	checked  []string
	excused  []string
	trace    []string
}

// finding is a failure with the steps before it.
type finding struct {
	Failure
	script Script
}

func (r *result) find(check Check) *finding {
	if i := slices.IndexFunc(r.failures, func(f finding) bool { return f.Check == check }); i >= 0 {
		return &r.failures[i]
	}
	return nil
}

// runScript runs a script in a new process.
func runScript(script Script) *result {
	dir, err := os.MkdirTemp("", "cairn-model-")
	must(err)
	defer os.RemoveAll(dir)
	cmd := exec.Command(os.Args[0])
	// With one thread, a script takes nearly the same course each time.
	cmd.Env = append(os.Environ(), workerVariable+"="+dir, "TMPDIR="+dir, "GOMAXPROCS=1", "GOGC=300")
	cmd.Stdin = strings.NewReader(script.String())
	var stderr bytes.Buffer
	if cmd.Stderr = &stderr; os.Getenv(logVariable) != "" {
		cmd.Stderr = io.MultiWriter(&stderr, os.Stderr)
	}
	stdout, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	stall := time.AfterFunc(stallTimeout, func() { _ = cmd.Process.Signal(syscall.SIGQUIT) })
	defer stall.Stop()
	r := &result{ran: script.withSteps(nil)}
	lines := bufio.NewScanner(stdout)
	for lines.Buffer(nil, 1<<20); lines.Scan(); stall.Reset(stallTimeout) {
		var e Event
		if json.Unmarshal(lines.Bytes(), &e) == nil {
			r.add(script, e)
		}
	}
	if err := cmd.Wait(); err != nil {
		r.add(script, Event{Failure: &Failure{Crash, crashReport(err, stderr.String())}})
	}
	return r
}

func (r *result) add(script Script, e Event) {
	switch {
	case e.Step != nil && !e.Step.Done:
		r.ran.Steps = append(r.ran.Steps, script.Steps[e.Step.Index])
		r.trace = append(r.trace, script.Steps[e.Step.Index].String())
	case e.Step != nil && e.Step.Skipped:
		r.ran.Steps = r.ran.Steps[:len(r.ran.Steps)-1]
		r.trace = append(r.trace, "    skipped")
	case e.Step != nil && e.Step.Refusal != "":
		r.trace = append(r.trace, "    refused with "+e.Step.Refusal)
	case e.Failure != nil:
		r.failures = append(r.failures, finding{*e.Failure, script.withSteps(slices.Clone(r.ran.Steps))})
		r.trace = append(r.trace, fmt.Sprintf("    FAILED %s %s", e.Failure.Check, e.Failure.Detail))
	case e.Checked != nil:
		r.checked = append(r.checked, e.Checked...)
		r.trace = append(r.trace, "    counted among "+strings.Join(e.Checked, "; "))
	case e.Excused != "":
		r.excused = append(r.excused, e.Excused)
		r.trace = append(r.trace, "    "+e.Excused)
	case e.Log != "":
		r.trace = append(r.trace, "    "+e.Log)
	case e.Command != "" && !slices.Contains(r.commands, e.Command):
		r.commands = append(r.commands, e.Command)
	}
}

// crashReport returns the beginning of a panic's output.
func crashReport(err error, stderr string) string {
	if i := strings.Index(stderr, "panic: "); i >= 0 {
		stderr = stderr[i:]
	}
	return fmt.Sprintf("the process has ended with %v\n%s", err, stderr[:min(len(stderr), 3000)])
}

// shrink returns a shorter history with the same failure. It removes ever smaller runs of steps, and tries at most
// runsMax scripts.
func shrink(f finding, run func(Script) *result, runsMax int) finding {
	try := func(s Script) bool {
		if runsMax--; runsMax < 0 {
			return false
		}
		again := run(s).find(f.Check)
		if again != nil {
			f = *again
		}
		return again != nil
	}
	// Removing all steps of one operation is the cheapest way to find those that do not matter.
	for _, name := range operationsIn(f.script) {
		if steps := filter(f.script.Steps, func(s Step) bool { return s.Operation != name }); len(steps) < len(f.script.Steps) {
			try(f.script.withSteps(steps))
		}
	}
	for size := max(1, len(f.script.Steps)/3); size > 0; size /= 2 {
		for end := len(f.script.Steps); end > 0; end = min(end-size, len(f.script.Steps)) {
			try(f.script.withSteps(slices.Delete(slices.Clone(f.script.Steps), max(0, end-size), end)))
		}
	}
	return f
}

// operationsIn returns the names of a script's operations, each once.
func operationsIn(s Script) (names []string) {
	for _, step := range s.Steps {
		if !slices.Contains(names, step.Operation) {
			names = append(names, step.Operation)
		}
	}
	return names
}
