package reports

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/server/lifecycle"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
)

// SimulatedExamplesMax limits the examples of one simulation.
const SimulatedExamplesMax = 5000

// Simulate returns the effect that the bucket's rules, or others if not nil, would have at a given time. It calls
// progress after each page of rows. It keeps up to the given number of examples for each action of a rule. Errors:
// NoSuchBucket; NotFound: the bucket has no rules.
func (rep *Reporter) Simulate(ctx context.Context, name string, override *metapb.LifecycleConfig, at time.Time, examples int, progress func(status.SimulationProgress)) (out status.Simulation, err error) {
	row, err := rep.Meta.BucketNamed(ctx, name)
	if err != nil {
		return out, err
	}
	cfg := cmp.Or(override, row.Lifecycle)
	if cfg == nil {
		return out, errs.Newf(errs.NotFound, "simulate", "", "bucket %q has no lifecycle rules: specify the rules to simulate with --rules FILE", name)
	}
	began := time.Now()
	sim := lifecycle.Simulation{
		Bucket: lifecycle.Bucket{
			ID: storage.BucketID(row.Id), Name: row.Name, Owner: row.Owner, Versioning: row.Versioning, Generation: row.Generation, Rules: cfg,
		},
		AtMS: at.UnixMilli(), Day: rep.Day, Examples: examples, ExamplesMax: SimulatedExamplesMax, Drives: rep.onDrives(),
		Survey: func(ctx context.Context, after *rangestate.LifecyclePos) ([]rangestate.LifecycleRow, *rangestate.LifecyclePos, error) {
			return rep.Meta.Survey(ctx, rangestate.SurveyQuery{Bucket: storage.BucketID(row.Id), After: after, Uploads: true})
		},
		Progress: func(rows int64) { progress(status.SimulationProgress{Rows: rows}) },
	}
	if sim.Repositories, err = rep.remoteClasses(ctx); err != nil {
		return out, err
	}
	actions, err := sim.Run(ctx)
	if err != nil {
		return out, err
	}
	out = status.Simulation{Bucket: name, At: at, Day: rep.Day.String(), Applied: override == nil, Rows: sim.Rows, Locked: sim.Locked, Seconds: time.Since(began).Seconds()}
	for _, r := range cfg.Rules {
		out.Rules = append(out.Rules, status.SimulatedRule{Rule: r.Id, Disabled: r.Disabled, Actions: []status.SimulatedAction{}})
	}
	out.Total = []status.SimulatedAction{}
	for i := range actions {
		a := rep.simulatedAction(&actions[i])
		r := slices.IndexFunc(out.Rules, func(r status.SimulatedRule) bool { return r.Rule == actions[i].Rule })
		out.Rules[r].Actions = append(out.Rules[r].Actions, a)
		t := slices.IndexFunc(out.Total, func(t status.SimulatedAction) bool { return t.Action == a.Action && t.Class == a.Class })
		if a.Examples = nil; t < 0 {
			out.Total = append(out.Total, a)
			continue
		}
		sum := &out.Total[t]
		sum.Count += a.Count
		sum.Bytes += a.Bytes
		sum.EarlyByteDays += a.EarlyByteDays
		sum.DrivesBefore += a.DrivesBefore
		sum.DrivesAfter += a.DrivesAfter
		sum.Offsite = sum.Offsite.Plus(a.Offsite)
	}
	return out, nil
}

func (rep *Reporter) simulatedAction(s *lifecycle.Sim) status.SimulatedAction {
	a := status.SimulatedAction{
		Action: s.What.String(), Class: string(s.Class), Count: s.Count, Bytes: s.Bytes, EarlyByteDays: rep.byteDays(s.Early),
		DrivesBefore: s.Before, DrivesAfter: s.After, Offsite: simulatedTransfer(s.Sent, s.Fetched),
	}
	if s.What == rules.Expire && s.Marker {
		a.Action = "expire to marker"
	}
	for _, e := range s.Examples {
		version := e.Version.String()
		if e.Upload {
			version = storage.UploadID{Seq: e.Version.Seq, Nonce: e.Version.Nonce}.String()
		}
		a.Examples = append(a.Examples, status.SimulatedExample{
			Key: string(e.Key), Version: version, Size: int64(e.Size), Class: string(e.Class), Due: time.UnixMilli(e.DueMS).UTC(),
		})
	}
	return a
}

// byteDays converts the counter of early removals to bytes multiplied by days, with this store's length of a day.
func (rep *Reporter) byteDays(row *metapb.CounterRow) float64 {
	return (float64(row.EarlyHi)*(1<<64) + float64(row.EarlyLo)) / float64(rep.Day.Milliseconds())
}

// onDrives returns a function that estimates how many bytes an object uses on drives, based on the layouts of its class
// for large and for small data. It ignores compression and data that is still stored elsewhere. Data in metadata rows
// counts like other small data.
func (rep *Reporter) onDrives() func(class storage.StorageClass, size uint64) int64 {
	drives := rep.Controller.Topology().SortedDrives()
	factors := map[string]float64{}
	return func(class storage.StorageClass, size uint64) int64 {
		small := int64(size) < placement.CopiedBelow(class)
		key := fmt.Sprint(class, small)
		f, ok := factors[key]
		if !ok {
			p, err := placement.PlanFor(rep.Controller.Topology().Protection, class, drives, small)
			if f = 1; err == nil {
				f = float64(p.Scheme.Shards()) / float64(p.Scheme.K)
			}
			factors[key] = f
		}
		return int64(f * float64(size))
	}
}
