//go:build unix

package steps

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Mode says how the steps of a run are carried out.
type Mode int

const (
	// Verbose runs one step at a time, and shows all output.
	Verbose Mode = iota
	// Quick hides what passing tests print. It also runs the steps that allow it in the background, where
	// they get the time in which tests with real processes wait.
	Quick
	// Strict is for a release. It is like Verbose, but skips the steps that have passed or failed with their present
	// inputs, and lets no test skip itself for lack of a tool.
	Strict
)

// Run runs the steps in the working directory, continues after failures, and records the results.
func (t *Table) Run(out io.Writer, steps []Step, mode Mode) ([]Result, error) {
	first, foreground, background := make(chan Step, 1), make(chan Step, len(steps)), make(chan Step, len(steps))
	for i, s := range steps {
		switch {
		case mode == Quick && s.Background:
			background <- s
		case mode == Quick && i == 0:
			first <- s
		default:
			foreground <- s
		}
	}
	close(first)
	close(foreground)
	close(background)
	// The first step compiles for the others, which would repeat its work if they ran beside it.
	prepared, err := t.runQueue(out, first, conditions{mode: mode})
	if err != nil {
		return prepared, err
	}
	out = &lockedWriter{out: out}
	var beside []Result
	var besideErr error
	var running sync.WaitGroup
	running.Go(func() {
		beside, besideErr = t.runQueue(out, background, conditions{mode: mode, background: true})
	})
	results, err := t.runQueue(out, foreground, conditions{mode: mode})
	// A second step at a time uses the cores that the last tests of the first one leave.
	rest, restErr := t.runQueue(out, background, conditions{mode: mode, background: true})
	running.Wait()
	return slices.Concat(prepared, results, beside, rest), errors.Join(err, besideErr, restErr)
}

// lockedWriter lets two steps write to one output.
type lockedWriter struct {
	mu  sync.Mutex
	out io.Writer
}

func (w *lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(p)
}

// conditions say how a step runs.
type conditions struct {
	mode       Mode
	background bool
	met        map[string]bool // the needs that were checked so far
}

func (t *Table) runQueue(out io.Writer, queue <-chan Step, c conditions) (results []Result, err error) {
	c.met = map[string]bool{}
	place := ""
	if c.background {
		place = " in the background"
	}
	for s := range queue {
		files, err := readTree() // for each step, because files may be edited during a long run
		if err != nil {
			return results, err
		}
		key := files.key(s)
		if r, err := load(s, key); c.mode == Strict && err == nil && !s.HasGate(Fresh) && r.Outcome != NotRun {
			results = append(results, r)
			continue
		}
		fmt.Fprintf(out, "\n== %s (about %v, with %d more to come%s)\n", s.Name, s.Expected, len(queue), place)
		r, err := t.runAndRecord(out, s, key, c)
		if err != nil {
			return results, err
		}
		results = append(results, r)
	}
	return results, nil
}

func (t *Table) runAndRecord(out io.Writer, s Step, key string, c conditions) (Result, error) {
	if s.HasGate(Fresh) {
		_ = os.Remove(recordPath(s, key)) // there may be none
	}
	r, err := t.runStep(out, s, c)
	// The release check runs the steps of CI more strictly, so it cannot rely on their passes. Their failures count.
	isLenientPass := r.Outcome == Passed && c.mode != Strict && s.HasGate(Always)
	if err == nil && !isLenientPass {
		err = save(r, key)
	}
	if err != nil {
		return r, fmt.Errorf("cannot record step %s: %w", s.Name, err)
	}
	fmt.Fprintf(out, "== %s: %s after %.0fs\n", s.Name, r.Outcome, r.Seconds)
	return r, nil
}

func (t *Table) runStep(out io.Writer, s Step, c conditions) (Result, error) {
	commit, _ := git("describe", "--always", "--dirty") // only for the reader
	r := Result{Step: s, Outcome: Passed, Commit: strings.Join(commit, ""), Go: runtime.Version()}
	dir, name := path.Split(recordDir + s.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return r, err
	}
	began := time.Now()
	for _, need := range s.Needs {
		if _, known := c.met[need]; !known {
			cmd := exec.Command("bash", "-c", t.Needs[need]) // in the foreground, where sudo can ask for a password
			cmd.Stdout, cmd.Stderr = out, out
			c.met[need] = cmd.Run() == nil
		}
		if !c.met[need] {
			fmt.Fprintf(out, "The step needs %s, but this command failed: %s\n", need, t.Needs[need])
			r.Outcome, r.Missing = NotRun, need
			return r, nil
		}
	}
	log, err := os.CreateTemp(dir, name+".*.log")
	if err != nil {
		return r, err
	}
	tests := &testOutput{out: out, verbose: c.mode != Quick}
	out = io.MultiWriter(tests, log)
	for _, command := range s.Commands {
		fmt.Fprintln(out, "$", command)
		if c.mode == Strict { // see tier.Unavailable
			command = "export CAIRN_TEST_REQUIRE_TOOLS=1; " + command
		}
		cpu, err := shell(out, command, c.background)
		if r.CPUSeconds += cpu.Seconds(); err != nil {
			fmt.Fprintln(out, "The command failed:", err)
			r.Outcome = Failed
		}
	}
	r.Seconds, r.Log = time.Since(began).Seconds(), log.Name()
	r.Tests = tests.finish()
	return r, log.Close()
}

// watchdog ends the process group when the pipe on descriptor 3 is closed. Unlike a signal handler, it also works if
// the runner gets SIGKILL.
const watchdog = "( { read -r -u 3 || kill 0; } >/dev/null 2>&1 & ); exec 3<&-\n"

// shell runs a command, and returns its CPU time. Its processes end with it or with the runner.
func shell(out io.Writer, command string, background bool) (time.Duration, error) {
	read, write, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer read.Close()
	defer write.Close()
	line := []string{"bash", "-eo", "pipefail", "-c", watchdog + command}
	if background { // a tenth of another process's share, which is enough for its own timeouts
		line = append([]string{"nice", "-n", "10"}, line...)
	}
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), "CAIRN_TIER=release") // a step that names tests must not skip them
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = out, out, []*os.File{read}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = 5 * time.Second // a leftover process may keep the output open
	if err = cmd.Run(); cmd.ProcessState == nil {
		return 0, err
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), err
}
