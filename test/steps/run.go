//go:build unix

package steps

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// Run runs the steps in the working directory, continues after failures, and records the results. It runs one step at a
// time, so that tests with real processes do not share the cores with heavy work. Only a step in the background gets the
// time in which they wait. For a release, it runs nothing in the background, skips the steps that have passed or failed
// with their present inputs, and lets no test skip itself for lack of a tool.
func (t *Table) Run(out io.Writer, steps []Step, release bool) (results []Result, err error) {
	met := map[string]bool{}
	var running []*backgroundStep
	defer func() {
		for _, b := range running {
			r, backgroundErr := b.wait(out)
			results = append(results, r)
			err = errors.Join(err, backgroundErr)
		}
	}()
	for i, s := range steps {
		files, err := readTree() // for each step, because files may be edited during a long run
		if err != nil {
			return results, err
		}
		key := files.key(s)
		if r, err := load(s, key); release && err == nil && !s.HasGate(Fresh) && r.Outcome != NotRun {
			results = append(results, r)
			continue
		}
		fmt.Fprintf(out, "\n== %s (%d of %d, about %v)\n", s.Name, i+1, len(steps), s.Expected)
		if isLast := i == len(steps)-1; s.Added > 0 && !release && !isLast {
			fmt.Fprintln(out, "The step runs in the background. Its output follows at the end.")
			running = append(running, t.startInBackground(s, key))
			continue
		}
		r, err := t.runAndRecord(out, s, key, conditions{met: met, release: release})
		if err != nil {
			return results, err
		}
		results = append(results, r)
	}
	return results, nil
}

// conditions say how a step runs.
type conditions struct {
	met        map[string]bool // the needs that were checked so far
	release    bool
	background bool
}

// backgroundStep is a step that runs beside the later ones. Its goroutine owns the fields until done is closed.
type backgroundStep struct {
	done   chan struct{}
	output bytes.Buffer
	result Result
	err    error
}

func (t *Table) startInBackground(s Step, key string) *backgroundStep {
	b := &backgroundStep{done: make(chan struct{})}
	go func() {
		defer close(b.done)
		b.result, b.err = t.runAndRecord(&b.output, s, key, conditions{met: map[string]bool{}, background: true})
	}()
	return b
}

// wait waits for the step's end, and copies its output.
func (b *backgroundStep) wait(out io.Writer) (Result, error) {
	<-b.done
	fmt.Fprintf(out, "\n== %s, from the background\n%s", b.result.Step.Name, &b.output)
	return b.result, b.err
}

func (t *Table) runAndRecord(out io.Writer, s Step, key string, c conditions) (Result, error) {
	if s.HasGate(Fresh) {
		_ = os.Remove(recordPath(s, key)) // there may be none
	}
	r, err := t.runStep(out, s, c)
	if err == nil {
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
	out = io.MultiWriter(out, log)
	for _, command := range s.Commands {
		fmt.Fprintln(out, "$", command)
		if c.release { // see tier.Unavailable
			command = "export CAIRN_TEST_REQUIRE_TOOLS=1; " + command
		}
		cpu, err := shell(out, command, c.background)
		if r.CPUSeconds += cpu.Seconds(); err != nil {
			fmt.Fprintln(out, "The command failed:", err)
			r.Outcome = Failed
		}
	}
	r.Seconds, r.Log = time.Since(began).Seconds(), log.Name()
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
