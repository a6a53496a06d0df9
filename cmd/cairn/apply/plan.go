package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"cairn/s3api"
	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Change is a difference between a file and a store. It contains no secret.
type Change struct {
	Action string `json:"action"` // create, set, change, remove, lock or unlock
	Path   string `json:"path"`
	Before any    `json:"before,omitempty"`
	After  any    `json:"after,omitempty"`
	Note   string `json:"note,omitempty"`
}

// Lines returns the change as text.
func (c Change) Lines() []string {
	lines := []string{fmt.Sprintf("%-6s %s", c.Action, c.Path)}
	if c.Note != "" {
		lines[0] = fmt.Sprintf("%s: %s", lines[0], c.Note)
	}
	if c.Before != nil {
		lines = append(lines, "       - "+compactJSON(c.Before))
	}
	if c.After != nil {
		lines = append(lines, "       + "+compactJSON(c.After))
	}
	return lines
}

// Plan contains the differences between a file and a store, and the requests that remove them.
type Plan struct {
	Changes  []Change
	Warnings []string // probable mistakes that do not prevent the run
	// Unlisted names the users that the file lacks, and that stay enabled. They may come from another file, or from this
	// one under a name or a release by which it is not recognized.
	Unlisted []string
	file     *File
	store    Store
	steps    []*step
	lease    *lease
}

// step is one request.
type step struct {
	phase       phase
	at          location
	run         func(context.Context) error
	entityLimit entityLimit
	growth      int
}

// entityLimit is something of which an entity can have only so much, at every step.
type entityLimit struct {
	entity, what string
	used, max    int
}

func (s *step) takes(r entityLimit, growth int) { s.entityLimit, s.growth = r, growth }

// ErrReadOnly is the error for a store that follows another one.
var ErrReadOnly = errors.New("nothing was changed")

type planner struct {
	Plan
	caller     admin.CallerInfo
	want, have object
	invalid    InvalidError
	format     shape
	settings   map[string]setting
	checker    *s3api.Local
	arns       map[string]string // of policies, by name
	builtins   map[string]string // the same for built-in policies

	exchanges       map[string]int // by subject: see phaseFor
	exchangeCount   int
	replacements    []replacement
	changesRoleTags bool

	callerSubjects []string
	admissions     []*admission
}

// NewPlan compares a file with a store, and checks every change. prune says that this is the unnamed file that
// has listed the users that it lacks. Errors: *InvalidError, ErrReadOnly, ErrBusy.
func NewPlan(ctx context.Context, s Store, f *File, prune bool) (_ *Plan, err error) {
	p := &planner{Changes: []Change{}, store: s, file: f, want: f.content.with(nil), invalid: InvalidError{path: f.path},
		format: fileShape(), exchanges: map[string]int{}}
	first, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if p.caller, err = admin.GetCaller.Call(first, s.Admin, admin.None{}); err != nil {
		return nil, err
	}
	if p.caller.ReadOnly != "" {
		return nil, fmt.Errorf("%w, because %s", ErrReadOnly, p.caller.ReadOnly)
	}
	if p.caller.Apply.Running {
		return nil, ErrBusy
	}
	p.lease = newLease(s.Admin, p.caller.Apply)
	if p.have, err = s.read(ctx, p.want); err != nil {
		return nil, err
	}
	if err := p.planPrunedUsers(ctx); err != nil {
		return nil, err
	}
	p.planRemovedUsers(prune)
	p.planIAM()
	for _, plan := range []func(context.Context) error{p.planCredentials, p.checkAdmissions, p.planTargets, p.planBuckets, p.planReplacements, p.planLockouts} {
		if err := plan(ctx); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(p.steps, func(a, b *step) int { return int(a.phase - b.phase) })
	grown := map[entityLimit]int{}
	for _, s := range p.steps {
		if grown[s.entityLimit] += s.growth; s.growth > 0 && s.entityLimit.used+grown[s.entityLimit] > s.entityLimit.max {
			p.reject(s.at, "the changes need room for %d %s, and the limit is %d: remove some, if necessary in a run of its own", s.entityLimit.used+grown[s.entityLimit], s.entityLimit.what, s.entityLimit.max)
		}
	}
	if len(p.invalid.problems) > 0 {
		return nil, p.rejection(ctx)
	}
	return &p.Plan, nil
}

// rejection returns the mistakes in the file, unless they may come from the half-finished changes of another run.
func (p *planner) rejection(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	now, err := admin.GetCaller.Call(ctx, p.store.Admin, admin.None{})
	if err == nil && now.Apply.Serial != p.caller.Apply.Serial {
		return ErrBusy
	}
	return &p.invalid
}

// Run makes the changes, and reports the progress. It stops at the first error: a new plan then continues.
func (p *Plan) Run(ctx context.Context) error {
	defer p.lease.release(ctx)
	for i, s := range p.steps {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		err := ctx.Err()
		if err == nil {
			err = p.lease.run(ctx, s.run)
		}
		if cancel(); err != nil {
			advice := "apply the file again to continue"
			if refused, is := errors.AsType[*admin.RefusedError](err); client.HasStatus(err, 400) || is && refused.Status == 400 {
				advice = fmt.Sprintf("correct line %d of the file, then apply it again", p.file.line(s.at))
			} else if client.HasStatus(err, 403) || is && refused.Status == 403 {
				advice = "apply the file again with credentials that allow this change"
			}
			if mayBeLockedOut(p.steps[i:]) {
				advice += ". Any users and roles that apply has locked stay locked out until you run it again: all their requests are denied"
			}
			return fmt.Errorf("cannot change %s: %w; stopped after %d of %d requests: %s", s.at, err, i, len(p.steps), advice)
		}
		p.store.Progress(fmt.Sprintf("changing the store: %d of %d requests", i+1, len(p.steps)))
	}
	return nil
}

// mayBeLockedOut reports whether the remaining steps end more lockouts than they begin. The first one has failed, but
// may have taken effect.
func mayBeLockedOut(remaining []*step) bool {
	locked := 0
	for i, s := range remaining {
		if s.phase == unlocking {
			locked++
		} else if s.phase == locking && i > 0 {
			locked--
		}
	}
	return locked > 0
}

func (p *planner) reject(at location, format string, args ...any) {
	p.invalid.add(p.file.line(at), at, format, args...)
}

func (p *planner) warn(at location, format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf("%s:%d: %s: %s", p.file.path, p.file.line(at), at, fmt.Sprintf(format, args...)))
}

// check rejects the file if err is not nil, and reports whether it is.
func (p *planner) check(at location, err error) bool {
	if err != nil {
		p.reject(at, "%s", errs.Message(reword(err)))
	}
	return err == nil
}

// requireEntry rejects a reference to something that is neither in the file nor in the store.
func (p *planner) requireEntry(at location, section, name string) {
	if want, have := p.want.child(section), p.have.child(section); !want.has(name) && !have.has(name) && len(p.invalid.problems) < problemsMax {
		p.reject(at, "%.80q does not exist%s: add it to %s", name, config.Suggest(errs.Clip(name), have.with(want).keys()), section)
	}
}

func (p *planner) report(c Change) { p.Changes = append(p.Changes, c) }

// annotate adds a note to a change that is already reported.
func (p *planner) annotate(at location, note string) {
	path := at.String()
	p.Changes[slices.IndexFunc(p.Changes, func(c Change) bool { return c.Path == path })].Note = note
}

func (p *planner) add(when phase, at location, run func(context.Context) error) *step {
	p.steps = append(p.steps, &step{phase: when, at: at, run: run})
	return p.steps[len(p.steps)-1]
}

func (p *planner) send(when phase, at location, r *client.Request) {
	p.add(when, at, func(ctx context.Context) error {
		_, _, err := p.store.send(ctx, r)
		return err
	})
}

// resource is an entry of a section, in the file and in the store. Either may be nil.
type resource struct {
	at         location
	name       string
	shape      *shape
	want, have object
}

func (p *planner) resource(section, name string) resource {
	return resource{location{section, name}, name, p.format.member(section).item, p.want.child(section).child(name), p.have.child(section).child(name)}
}

// after returns the resource as it will be.
func (r resource) after() object { return r.have.with(r.want) }

func (r resource) differs(field string) bool {
	return r.want.has(field) && !r.shape.member(field).matches(r.want[field], r.have[field])
}

// reportFields reports the creation of a resource, and the fields that differ. It returns whether there are any.
func (p *planner) reportFields(r resource, except ...string) bool {
	before := len(p.Changes)
	if r.have == nil {
		p.report(Change{Action: "create", Path: r.at.String()})
	}
	for _, f := range r.shape.fields {
		if !slices.Contains(except, f.name) && r.differs(f.name) {
			c := Change{Action: "change", Path: r.at.in(f.name).String(), Before: f.typed(r.have[f.name]), After: f.typed(r.want[f.name])}
			if c.Before == nil {
				c.Action = "set"
			} else if c.After == nil {
				c.Action = "remove"
			}
			p.report(c)
		}
	}
	return len(p.Changes) > before
}

func (p *planner) planLimits(when phase, r resource, subject status.LimitSubject) {
	if !r.differs("limits") {
		return
	}
	change := admin.LimitsChange{Subject: subject, Values: map[string]string{}}
	for _, name := range r.shape.member("limits").fieldNames() {
		change.Values[name] = cmp.Or(r.want.child("limits").text(name), "none")
	}
	p.add(when, r.at.in("limits"), func(ctx context.Context) error {
		_, err := admin.SetLimits.Call(ctx, p.store.Admin, change)
		return err
	})
}
