//go:build integration

package integration

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

var update = flag.Bool("update", false, "rewrite testdata/warnings")

const (
	warningMax = 250             // characters
	statusMax  = 3 * time.Second // even without a majority
)

// internals matches what the default output must not contain: IDs, placement and metadata groups, eras, wrapped errors
// and stack traces. The ID of the store is longer.
var internals = regexp.MustCompile(`\b[0-9a-f]{8}\b|placement group|\b(group|range|pg|era) \d|\w\.\w+: |: [^.:']+: [^.:']+: |\.go:\d`)

// TestEachOrdinaryFaultGivesOneWarningThatLeadsBackToHealth inflicts each fault, compares the status with its golden
// file, and follows each piece of advice on a store of its own. After a change, run it with -update, and read the
// difference as an operator would. The shipped setups have no golden files,
// because their warnings differ only in the paths.
func TestEachOrdinaryFaultGivesOneWarningThatLeadsBackToHealth(t *testing.T) {
	tier.Integration(t)
	for _, f := range ordinaryFaults(shippedLayouts(t)) {
		for _, l := range f.layouts {
			t.Run(dashed(f.name+" "+l.name), func(t *testing.T) {
				golden := goldenFile(&f, l)
				t.Chdir(t.TempDir())
				advice := []string{""} // the first run reads the warning, and follows its first piece of advice
				for i := 0; i < len(advice) && !t.Failed(); i++ {
					bubble.TestWithFailedDrive(t, func(t *testing.T) {
						s := &faultyStore{fault: &f, layout: l}
						defer s.end()
						s.begin(t)
						warning := s.suffer(golden)
						if advice = f.offered(warning); len(advice) == 0 {
							t.Fatalf("the test can follow nothing in %q", warning)
						}
						f.remedies[advice[i]](s)
						s.wantHealthy(advice[i])
					})
				}
			})
		}
	}
}

func dashed(name string) string { return strings.ReplaceAll(name, " ", "-") }

func goldenFile(f *fault, l hardware) string {
	return testkit.RepoPath(filepath.Join("test/integration/testdata/warnings", dashed(f.name+" "+l.name)+".txt"))
}

// offered returns the remedies that a warning names.
func (f *fault) offered(warning string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.remedies)), func(part string) bool { return !strings.Contains(warning, part) })
}

func (l hardware) driveSetting() string {
	var drives []string
	for n := range l.drives {
		drives = append(drives, fmt.Sprintf("{path: /mnt/disk%d}", n+1))
	}
	return "[" + strings.Join(drives, ", ") + "]"
}

// faultyStore is a store with a fault, and the machine at which its operator sits.
type faultyStore struct {
	reader
	fault  *fault
	layout hardware
	victim *machine
	disks  *mounts // of the victim
	cure   func()  // ends an injected fault
	steps  []status.Step
	root   string // the directory above the paths of a shipped setup
}

func (s *faultyStore) begin(t *testing.T) {
	s.sim, s.nodes = netsim.New(1), map[string]*machine{}
	if s.layout.nodes == nil {
		s.machine = newMachine(t)
		s.nodes[""] = s.equip(s.machine)
		s.start()
		s.addDisk()
	} else {
		s.machine = s.equip(addNode(t, memnet.New(s.sim), "a1"))
		s.nodes["a1"] = s.machine
		s.setting("cluster-init", "true")
		s.start()
		for _, name := range s.layout.nodes[1:] {
			s.addMachine(name).start()
		}
		s.until("the cluster survives a zone", func() bool { return s.status().Protection.Zone })
	}
	if !s.fault.noS3 {
		s.fill()
	}
	s.do("cairn verify")
	s.wantHealthy("the start")
	s.until("the metadata has all its voters", func() bool { p := s.status().Protection; return p.Tolerance == p.Planned })
}

// addMachine returns an empty machine with a join token.
func (s *faultyStore) addMachine(name string) *machine {
	s.nodes[name] = s.equip(addNode(s.T, s.network, name))
	s.token(s.nodes[name])
	return s.nodes[name]
}

// equip gives a machine its disks.
func (s *faultyStore) equip(m *machine) *machine {
	disks := newMounts(m.fs, 100<<30)
	m.env = func(e *core.Env) { e.FS = disks }
	m.must(m.fs.MkdirAll("/dev/shm", 0o755))
	m.setting("reserve", "1GiB")
	m.setting("drives-per-zone", "")
	m.setting("drives", s.layout.driveSetting())
	for n := range s.layout.drives {
		m.must(m.fs.MkdirAll(fmt.Sprint("/mnt/disk", n+1), 0o755))
	}
	if s.layout.setup != nil {
		s.install(m, disks)
	}
	if s.fault.before != nil {
		s.fault.before(m)
	}
	if m.name == "" || m.name == "b1" {
		s.victim, s.disks = m, disks
	}
	return m
}

// suffer inflicts the fault while a client writes, checks the status, and returns its warning.
func (s *faultyStore) suffer(golden string) string {
	s.Helper()
	s.fault.inflict(s)
	for range 3 {
		if began := time.Now(); s.do("cairn status") != "" && time.Since(began) > statusMax {
			s.Errorf("the status took %s, want at most %s", time.Since(began), statusMax)
		}
		if !s.fault.noS3 {
			_, _ = s.s3("PUT", "/photos/meanwhile", make([]byte, 200_000)) // some faults stop writes
		}
		time.Sleep(5 * time.Second)
	}
	s.until("status has a warning", func() bool { return len(s.status().Warnings) > 0 })
	time.Sleep(time.Minute) // for the consequences
	st, out := s.status(), s.do("cairn status")
	out = strings.ReplaceAll(out, s.root, "")
	if len(st.Warnings) != 1 || len(strings.ReplaceAll(st.Warnings[0], s.root, "")) > warningMax {
		s.Fatalf("want one warning of at most %d characters, got:\n%s", warningMax, out)
	}
	if found := internals.FindString(out); found != "" {
		s.Errorf("want no internals, got %q in:\n%s", found, out)
	}
	if strings.Count(st.Protection.Text, ". ") > 1 {
		s.Errorf("want at most two sentences about the protection, got %q", st.Protection.Text)
	}
	for _, c := range st.Conditions {
		s.steps = append(s.steps, c.Steps...)
	}
	got := excerpt(out)
	if s.layout.setup != nil {
		s.Log(got)
		return st.Warnings[0]
	}
	if *update {
		s.must(os.WriteFile(golden, []byte(got), 0o644))
	}
	if want, err := os.ReadFile(golden); err != nil || got != string(want) {
		s.Errorf("want the text of %s (%v), or run the test with -update. Got:\n%s", golden, err, got)
	}
	return st.Warnings[0]
}

// excerpt returns the lines of a status that say what broke and what may still fail. It replaces the figures that differ
// between runs.
func excerpt(out string) (text string) {
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "! ") || strings.HasPrefix(line, "  protection") {
			text += line
		}
	}
	text = regexp.MustCompile(`\d\d:\d\d UTC`).ReplaceAllString(text, "12:14 UTC")
	text = regexp.MustCompile(`\d+\.\d ms \(others [\d.]+\)`).ReplaceAllString(text, "201.0 ms (others 1.0)")
	return regexp.MustCompile(`[\d.]+ MiB in bucket`).ReplaceAllString(text, "20.0 MiB in bucket")
}

// runStep runs the command that the warning has offered.
func (s *faultyStore) runStep() {
	s.Helper()
	if len(s.steps) != 1 {
		s.Fatalf("want one step, got %q", s.steps)
	}
	s.do("cairn " + strings.Join(s.steps[0], " "))
}

// wantHealthy waits until the data is healthy, no warning is left, and all objects can be read.
func (s *faultyStore) wantHealthy(after string) {
	s.Helper()
	var out string
	if !wait.Poll(time.Hour, 10*time.Second, func() bool {
		if out = s.do("cairn status"); strings.Contains(out, "'cairn verify' does it now") {
			_, _ = s.run("cairn verify") // the next status shows its result
		}
		return strings.Contains(out, " healthy") && !strings.Contains(out, "\n! ")
	}) {
		s.Fatalf("after %q, want a healthy store without a warning, got:\n%s\n%s", after, out, s.log)
	}
	if !s.fault.noS3 {
		s.wantFilled()
	}
}
