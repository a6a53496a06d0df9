// Package steps reads and runs the checks in .ci/steps and .ci/searches. The first file explains their format. The package
// imports nothing of cairn, so that it can report code that does not compile.
package steps

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Gate says when a step runs.
type Gate string

// A step may have several gates.
const (
	Always  Gate = "always"  // in every run of CI
	Changed Gate = "changed" // in CI, if one of its paths has changed
	Check   Gate = "check"   // in every check of a change
	Release Gate = "release" // in the release check
	Fresh   Gate = "fresh"   // like Release, but its result can change without a change of the code
	Explore Gate = "explore" // in turn with the other searches
	Manual  Gate = "manual"  // only by name
)

// Step is an entry of the table.
type Step struct {
	Name       string
	Gates      []Gate
	Expected   time.Duration // for planning; a step may take longer
	Background bool          // it may run with a low priority beside other steps
	Needs      []string
	Paths      []string // the files and directories that it covers, as patterns of path.Match
	Commands   []string
}

// Covers reports whether one of the files is among the step's paths, or is a file of a suite that the step runs.
func (s Step) Covers(files ...string) bool {
	patterns := slices.Clone(s.Paths)
	for _, command := range s.Commands {
		test, _ := ParseGoTest(command)
		patterns = append(patterns, test.suiteFiles()...)
	}
	for _, name := range files {
		for ; name != "."; name = path.Dir(name) {
			for _, pattern := range patterns {
				if matches, _ := path.Match(pattern, name); matches { // test/layering rejects invalid patterns
					return true
				}
			}
		}
	}
	return false
}

// HasGate reports whether the step has one of these gates.
func (s Step) HasGate(gates ...Gate) bool {
	return slices.ContainsFunc(s.Gates, func(g Gate) bool { return slices.Contains(gates, g) })
}

// Table is the content of both files.
type Table struct {
	Needs map[string]string // for each name, a command that succeeds if the need is met
	Steps []Step
}

func tableFiles() []string { return []string{".ci/steps", ".ci/searches"} }

// Load reads the table of the repository at root, and checks it.
func Load(root string) (*Table, error) {
	t := &Table{Needs: map[string]string{}}
	for _, name := range tableFiles() {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		for i, line := range strings.Split(string(text), "\n") {
			if err := t.parseLine(line); err != nil {
				return nil, fmt.Errorf("line %d of %s: %w", i+1, name, err)
			}
		}
	}
	for _, s := range t.Steps {
		switch {
		case len(s.Commands) == 0:
			return nil, fmt.Errorf("step %s has no command: add a line with run", s.Name)
		case s.HasGate(Changed) && len(s.Paths) == 0:
			return nil, fmt.Errorf("step %s has the gate changed, but nothing that could change: add a line with paths", s.Name)
		}
	}
	return t, nil
}

func (t *Table) parseLine(line string) (err error) {
	word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	last := len(t.Steps) - 1
	switch rest = strings.TrimSpace(rest); {
	case word == "" || word[0] == '#':
	case word == "background" && rest == "" && last >= 0:
		t.Steps[last].Background = true
	case rest == "":
		err = fmt.Errorf("%s needs a value", word)
	case word == "need":
		name, command, _ := strings.Cut(rest, " ")
		t.Needs[name] = strings.TrimSpace(command)
	case word == "step":
		err = t.parseStep(strings.Fields(rest))
	case word == "paths" && last >= 0:
		t.Steps[last].Paths = append(t.Steps[last].Paths, strings.Fields(rest)...)
	case word == "run" && last >= 0:
		t.Steps[last].Commands = append(t.Steps[last].Commands, rest)
	case word == "split" && last >= 0:
		t.Steps = append(t.Steps[:last], t.Steps[last].split(strings.Fields(rest))...)
	default:
		err = fmt.Errorf("%q is not allowed here: see the top of .ci/steps", word)
	}
	return err
}

func (t *Table) parseStep(fields []string) (err error) {
	if len(fields) < 3 {
		return errors.New("write: step NAME GATE[,GATE] DURATION [NEED...]")
	}
	s := Step{Name: fields[0], Needs: fields[3:]}
	for gate := range strings.SplitSeq(fields[1], ",") {
		if !slices.Contains([]Gate{Always, Changed, Check, Release, Fresh, Explore, Manual}, Gate(gate)) {
			return fmt.Errorf("the gate %q is unknown: use always, changed, check, release, fresh, explore or manual", gate)
		}
		s.Gates = append(s.Gates, Gate(gate))
	}
	if slices.ContainsFunc(t.Steps, func(other Step) bool { return other.Name == s.Name }) {
		return fmt.Errorf("step %s exists already: choose another name", s.Name)
	}
	for _, need := range s.Needs {
		if t.Needs[need] == "" {
			return fmt.Errorf("the need %s is unknown: define it before the step", need)
		}
	}
	s.Expected, err = time.ParseDuration(fields[2])
	t.Steps = append(t.Steps, s)
	return err
}

// split returns a numbered step for each word, with the word in place of {} in its commands.
func (s Step) split(words []string) (parts []Step) {
	for i, word := range words {
		part := s
		part.Name, part.Commands = fmt.Sprintf("%s/%d", s.Name, i+1), nil
		for _, command := range s.Commands {
			part.Commands = append(part.Commands, strings.ReplaceAll(command, "{}", word))
		}
		parts = append(parts, part)
	}
	return parts
}

func (t *Table) filter(keep func(Step) bool) []Step {
	return slices.DeleteFunc(slices.Clone(t.Steps), func(s Step) bool { return !keep(s) })
}

// Named returns the steps with these names. "race" also stands for "race/storage" and the like.
func (t *Table) Named(names []string) (steps []Step, err error) {
	for _, name := range names {
		found := t.filter(func(s Step) bool { return within(s.Name, name) })
		if len(found) == 0 {
			return nil, fmt.Errorf("there is no step %q: .ci/steps and .ci/searches list the steps", name)
		}
		steps = append(steps, found...)
	}
	return steps, nil
}

// ForRelease returns the steps that a release must pass.
func (t *Table) ForRelease() []Step {
	return t.filter(func(s Step) bool { return s.HasGate(Release, Fresh) })
}

// ForCI returns the steps that CI runs for a change of these files.
func (t *Table) ForCI(files []string) []Step {
	return t.filter(func(s Step) bool {
		hasChanged := s.HasGate(Changed) && s.Covers(files...)
		return s.HasGate(Always) || hasChanged
	})
}

// ForCheck returns the steps that check a change of these files: its own, and those of CI that cover one of the files.
func (t *Table) ForCheck(files []string) []Step {
	return t.filter(func(s Step) bool {
		isReached := s.HasGate(Always, Changed) && s.Covers(files...)
		return s.HasGate(Check) || isReached
	})
}

// Except returns the steps that are not among the chosen ones. It omits those of the check, which only repeat parts of others.
func (t *Table) Except(chosen []Step) []Step {
	return t.filter(func(s Step) bool {
		isChosen := slices.ContainsFunc(chosen, func(c Step) bool { return c.Name == s.Name })
		return !isChosen && !s.HasGate(Check)
	})
}

// Total returns the sum of the expected durations.
func Total(steps []Step) (sum time.Duration) {
	for _, s := range steps {
		sum += s.Expected
	}
	return sum
}

// within reports whether the path is one of the roots, or below one.
func within(path string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return root == "." || strings.HasPrefix(path+"/", root+"/") })
}
