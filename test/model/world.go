package model

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/storage/topology"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/memnet"
)

// Settings that make slow processes fast enough for a history of minutes.
const (
	lifecycleDay       = 20 * time.Second
	mergeAfter         = 45 * time.Second // of idle ranges
	placementGroupsMax = 8
	reserveBytes       = 4 << 20
)

const (
	oldestFormat = int(topology.FormatOldest)
	newestFormat = int(topology.FormatNewest)
)

// Limits of simulated time.
const (
	requestTimeout = 20 * time.Second
	startTimeout   = 90 * time.Second
)

// Event is what a run reports as it proceeds. Exactly one field is set.
type Event struct {
	Step    *Outcome `json:",omitempty"`
	Command string   `json:",omitempty"` // a command of cairn has succeeded
	Checked []string `json:",omitempty"` // a check was made, and counts as each of these
	Excused string   `json:",omitempty"` // a check was left out, with the reason
	Failure *Failure `json:",omitempty"`
	Log     string   `json:",omitempty"`
}

// Outcome is the result of a step. Each step is reported before it starts, and again with Done.
type Outcome struct {
	Index   int
	Done    bool
	Skipped bool
	Refusal string // why cairn did not carry it out; see checkRefusal
}

// Failure is a broken invariant or a false claim.
type Failure struct {
	Check  Check
	Detail string
}

// world is all sites of a run, their network, and the reference. Only the goroutine that runs the steps uses it.
type world struct {
	dir     string // real, and temporary
	report  func(Event)
	logger  *slog.Logger // of the servers
	began   time.Time
	sim     *netsim.Sim
	network *memnet.Network
	rules   []netsim.Rule
	sites   []*site
	devices uint64 // disks created so far
	ref     *reference
	failed  map[Check]bool
	imports importState
	offsite *offsiteState // nil until the first off-site step

	hardware  sharedHardware
	directory directoryState
	consoles  bool // the servers run their consoles

	limits         Limits
	outsideBubble  func(func())
	everDisturbed  bool   // see site.disturb
	circumstance   string // begins the text of failures
	scratchBuckets int    // created so far
	meteredReads   int64  // that checkUsage has sent to all sites
}

// errSkip is the result of an operation that is not possible in the present state. It has changed nothing.
var errSkip = errors.New("skipped")

// stopRun is the value of the panic that ends a run after a broken invariant.
type stopRun struct{}

// Run runs a script, lets every site settle, and checks everything once more. It must be called in a bubble. It leaves
// the servers running, so the process must end afterwards. dir is an empty directory. The servers log to serverLog
// unless it is nil. outsideBubble must call its argument with the real clock, and wait for it.
func Run(script Script, dir string, serverLog io.Writer, report func(Event), outsideBubble func(func())) {
	w := &world{dir: dir, report: report, began: time.Now(), sim: netsim.New(script.networkSeed()), ref: newReference(), failed: map[Check]bool{}}
	w.limits, w.outsideBubble = script.Limits, outsideBubble
	w.consoles = slices.ContainsFunc(script.Steps, func(s Step) bool {
		return s.Operation == shareOperation || s.Operation == signInOperation || s.Operation == bucketCommandsOperation
	})
	w.network, w.logger = memnet.New(w.sim), slog.New(slog.DiscardHandler)
	if serverLog != nil {
		w.logger = slog.New(slog.NewTextHandler(serverLog, nil))
	}
	defer func() {
		if p := recover(); p != nil && p != (stopRun{}) {
			panic(p)
		}
	}()
	if script.Setup != 0 {
		w.checkSetup(script.Setup)
		return
	}
	for _, setup := range script.Sites {
		w.sites = append(w.sites, w.newSite(setup, w.network))
	}
	for _, s := range w.sites {
		if err := errors.Join(s.install(), s.createBuckets()); err != nil {
			w.violate(NoService, "site %s cannot be installed: %v", s.name, err)
		}
		if script.Years > 0 {
			s.age(script.Years)
		}
	}
	for i, step := range script.Steps {
		w.runStep(i, step)
	}
	w.logf("all steps are done")
	if w.offsite != nil {
		w.finishOffsite()
		return
	}
	w.settle()
	w.requireProgress()
}

func (w *world) runStep(index int, step Step) {
	op, _ := operationNamed(step.Operation)
	outcome := Outcome{Index: index}
	w.report(Event{Step: &outcome})
	for _, s := range w.sites {
		s.observeDamage()
	}
	began, err := time.Now(), errSkip
	s := w.site(step.Site)
	if op.toPrimary && s.name == w.ref.secondary && step.Variant%5 > 0 {
		s = w.site(w.ref.primary)
	}
	if op.atOldStore || s.name != oldStore {
		err = s.newCall(step).perform(op)
	}
	outcome.Done, outcome.Skipped = true, errors.Is(err, errSkip)
	if err == nil {
		s.succeeded[op.name] = began
	} else if !outcome.Skipped {
		outcome.Refusal = err.Error()
	}
	w.report(Event{Step: &outcome})
	if !outcome.Skipped {
		// The reference orders events by time, so no two steps share a moment.
		time.Sleep(step.Pause + 10*time.Millisecond)
	}
}

func (w *world) site(name string) *site {
	for _, s := range w.sites {
		if s.name == name {
			return s
		}
	}
	return nil
}

// stores returns the sites under test: all except the old store.
func (w *world) stores() []*site {
	return filter(w.sites, func(s *site) bool { return s.name != oldStore })
}

// dialSites returns a function with which a host reaches the S3 addresses of sites.
func (w *world) dialSites(from *memnet.Host) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == ldaptest.Address {
			return w.directory.server.Dial(ctx, addr)
		}
		if s := w.site(strings.TrimSuffix(addr, ":9000")); s != nil {
			return s.balancer.dial(ctx, from)
		}
		return from.Dial(ctx, addr)
	}
}

// count reports that a check is made.
func (w *world) count(check Check) { w.report(Event{Checked: []string{string(check)}}) }

// excused returns applies, and reports that a check is left out if it is true.
func (w *world) excused(check Check, reason string, applies bool) bool {
	if applies {
		w.report(Event{Excused: fmt.Sprintf("%s left out: %s", check, reason)})
	}
	return applies
}

// refute reports a false claim, once for each check. The run continues, because the reference is still right.
func (w *world) refute(check Check, format string, args ...any) {
	if !w.failed[check] {
		w.failed[check] = true
		w.report(Event{Failure: &Failure{check, w.describe("%s%s", w.circumstance, fmt.Sprintf(format, args...))}})
	}
}

// violate reports a broken invariant, and ends the run.
func (w *world) violate(check Check, format string, args ...any) {
	w.refute(check, format, args...)
	panic(stopRun{})
}

func (w *world) logf(format string, args ...any) { w.report(Event{Log: w.describe(format, args...)}) }

func (w *world) describe(format string, args ...any) string {
	text := strings.ReplaceAll(fmt.Sprintf(format, args...), w.dir, "")
	return fmt.Sprintf("after %s, %s", time.Since(w.began).Round(100*time.Millisecond), text)
}

// writeFile creates a real file for a command, and returns its path.
func (w *world) writeFile(name, content string) string {
	name = filepath.Join(w.dir, name)
	must(os.WriteFile(name, []byte(content), 0o600))
	return name
}

// eventually reports whether a condition is met within some simulated time. It checks far less often than
// package wait, because most conditions here read a whole store.
func eventually(limit time.Duration, met func() bool) bool {
	for began := time.Now(); !met(); time.Sleep(min(200*time.Millisecond+time.Since(began)/4, 15*time.Second)) {
		if time.Since(began) > limit {
			return false
		}
	}
	return true
}

// must panics after an error of the model itself.
func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("the model has failed: %v", err))
	}
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, v := range all {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}
