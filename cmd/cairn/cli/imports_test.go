package cli

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"cairn/server/admin"
	"cairn/server/migration/importer"
	"cairn/storage/base/errs"
	"cairn/test/testkit/tier"
)

// importing is an import that goes through its phases, one for each request for its status. "" is a server that is not
// ready.
type importing struct {
	deferred bool
	skipped  []string
	backend
	mu       sync.Mutex
	phases   []importer.Phase
	failed   int64
	problems importer.Problems
	leftOut  string
	options  importer.Options
	finish   *importer.FinishOptions
}

// fakeImports gives importing the methods whose names backend has, too.
type fakeImports struct{ *importing }

func (i *importing) handlers() []admin.Handler {
	return append(admin.ImportHandlers(fakeImports{i}), i.backend.handlers()...)
}

func (*all) imports() []admin.Handler {
	return admin.ImportHandlers(fakeImports{&importing{phases: []importer.Phase{importer.Finished}}})
}

func (f fakeImports) Plan(_ context.Context, o importer.Options, _ func(importer.Count)) (*importer.Plan, error) {
	if !strings.HasPrefix(o.Site.Endpoint, "https:") {
		return nil, errs.New(errs.InvalidArgument, "", "", "use an https endpoint")
	}
	return &importer.Plan{Product: "MinIO", Buckets: []importer.BucketPlan{{Name: "photos"}}, Problems: f.problems, LeftOut: f.leftOut,
		Notes: importer.Notes{Others: []importer.Note{{Kind: "user", Name: "a\x1b[2Jb", Outcome: "skipped"}}}}, nil
}

func (f fakeImports) Start(_ context.Context, o importer.Options) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.options = o
	return nil
}

func (f fakeImports) Status(context.Context) (*importer.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.phases) == 0 {
		return nil, errs.New(errs.NotFound, "", "", "there is no import")
	}
	s := &importer.Status{Phase: f.phases[0], Failed: f.failed, Left: importer.Count{Versions: f.failed}}
	s.Deferred, s.Skipped = f.deferred, f.skipped
	if len(f.phases) > 1 {
		f.phases = f.phases[1:]
	}
	if s.Phase == "" {
		return nil, errs.New(errs.Unavailable, "", "", "no leader")
	}
	return s, nil
}

func (f fakeImports) Finish(_ context.Context, o importer.FinishOptions) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.finish = &o
	return nil
}

func (f fakeImports) Report(context.Context) (*importer.Report, error) {
	return &importer.Report{Problems: f.problems, LeftOut: f.leftOut, Limits: []string{"No listing finds it."}}, nil
}

func (f fakeImports) Compare(ctx context.Context, _ func(importer.Count)) (*importer.Report, error) {
	return f.Report(ctx)
}
func (fakeImports) Switched(context.Context) error { return nil }
func (fakeImports) Cancel(context.Context) error   { return nil }

func TestImportPlanNamesPublicBuckets(t *testing.T) {
	var out strings.Builder
	printImportPlan(&out, &importer.Plan{Buckets: []importer.BucketPlan{{Name: "payroll"}, {Name: "site", Public: true}}}, true)
	if want := "will be public, as they are in the old store: site.\n"; !strings.Contains(out.String(), want) {
		t.Errorf("got %s, want %q", &out, want)
	}
}

// An import that has switched under an earlier release is in this state.
func TestImportWithDeferredWriteBackAdvisesSwitched(t *testing.T) {
	got := nextImportStep(&importer.Status{Phase: importer.Running, Switched: true, WriteBack: true, Deferred: true})
	if !strings.Contains(got, "'cairn import switched'") || strings.Contains(got, "finish") {
		t.Errorf("got %q, want the advice to repeat switched", got)
	}
}

// Each command waits for its result, and its exit code tells a script whether to continue.
func TestImportCommandsWaitAndSetTheExitCode(t *testing.T) {
	tier.CI(t)
	old := " --endpoint https://old.example.com --access-key KEY --secret-key-file " + secretFile(t, "\xef\xbb\xbfhunter2\r\n")
	problems := importer.Problems{ByKind: map[string]int64{"unreadable": 2}, First: []importer.Problem{{Kind: "unreadable", Bucket: "photos", Key: "a\nb"}}}
	phases := func(list ...importer.Phase) *importing { return &importing{phases: list} }
	for _, c := range []struct {
		line   string
		server *importing
		code   int
		says   string
	}{
		{"plan" + old, phases(), ExitOK, "Nothing was changed"},
		{"plan" + old, &importing{problems: problems}, ExitProblems, "and 1 more"},
		{"plan" + strings.Replace(old, "https", "http", 1), phases(), ExitUsage, "https"},
		{"start" + old, phases(importer.Preparing, "", importer.Running), ExitOK, "Point your clients at cairn now"},
		{"start --no-wait" + old, phases(importer.Preparing), ExitOK, "Do not switch"},
		{"start --timeout 1ms" + old, phases(importer.Preparing), ExitFailed, "the import continues"},
		{"start" + old, phases(importer.Canceled), ExitFailed, "canceled"},
		{"status", phases(), ExitFailed, "no import"},
		{"status --timeout 1m", phases(), ExitUsage, "--timeout"},
		{"status --wait", &importing{phases: []importer.Phase{importer.Preparing, importer.Running}, failed: 1}, ExitProblems, "FAILED"},
		{"status --wait", &importing{phases: []importer.Phase{importer.Running}, skipped: []string{"logs"}}, ExitProblems, "1 bucket: logs"},
		{"plan" + old, phases(), ExitOK, "until you run 'cairn import switched', which sends"},
		{"switched", phases(importer.Running), ExitOK, "recorded"},
		{"switched", &importing{phases: []importer.Phase{importer.Running}, deferred: true}, ExitUsage, "overwrites objects"},
		{"switched --yes", &importing{phases: []importer.Phase{importer.Running}, deferred: true}, ExitOK, "overwrites objects"},
		{"compare", phases(), ExitOK, "No listing finds it."},
		{"compare", &importing{problems: problems}, ExitProblems, "2 problems"},
		{"start --reset-options" + old, phases(importer.Running), ExitOK, "Point your clients at cairn now"},
		{"finish --yes", &importing{phases: []importer.Phase{importer.Blocked}, problems: importer.Problems{ByKind: map[string]int64{"late": 1}}}, ExitProblems, "add --merge-late"},
		{"finish --yes --merge-late", phases(importer.Finished), ExitOK, "make a new backup"},
		{"plan" + old, &importing{leftOut: "Not imported: logs."}, ExitOK, "Not imported: logs."},
		{"report", &importing{leftOut: "Not imported: logs."}, ExitOK, "Not imported: logs."},
		{"finish --yes", &importing{phases: []importer.Phase{importer.Finished}, leftOut: "Not imported: logs."}, ExitOK, "Keep the old store"},
		{"finish", phases(importer.Finished), ExitUsage, "--yes"},
		{"finish --yes", &importing{phases: []importer.Phase{importer.Finishing, importer.Blocked}, problems: problems}, ExitProblems, `photos/"a\nb"`},
		{"finish --yes --accept-problems", &importing{phases: []importer.Phase{importer.Finishing, importer.Finished}, problems: problems}, ExitOK, "is finished"},
		{"report", &importing{problems: problems}, ExitProblems, "2 problems"},
		{"cancel --yes", phases(importer.Canceling, importer.Canceled), ExitOK, ": canceled"},
	} {
		dir, addr := runningAs(t, c.server)
		args := append(strings.Fields("import "+c.line), "--data-dir", dir, "--admin", addr)
		code, out, errOut := run(t, Deps{}, args...)
		if text := out + errOut; code != c.code || !strings.Contains(text, c.says) || strings.Contains(text, "hunter2") || strings.Contains(text, "\x1b") {
			t.Errorf("%s: exit %d, want %d and %q:\n%s", c.line, code, c.code, c.says, text)
		}
		c.server.mu.Lock()
		if o := c.server.options; strings.HasPrefix(c.line, "start") && (o.SecretKey != "hunter2" || o.Site.AccessKey != "KEY" || o.ResetOptions != strings.Contains(c.line, "reset")) {
			t.Errorf("%s: the server got %+v", c.line, o)
		}
		if o := c.server.finish; (o != nil) != strings.HasPrefix(c.line, "finish --yes") || o != nil && *o != (importer.FinishOptions{AcceptProblems: strings.Contains(c.line, "accept"), MergeLate: strings.Contains(c.line, "merge")}) {
			t.Errorf("%s: the server got %+v", c.line, o)
		}
		c.server.mu.Unlock()
		if !strings.HasPrefix(c.line, "switched") && out != "" {
			if _, out, _ := run(t, Deps{}, append(args, "--json")...); !json.Valid([]byte(out)) {
				t.Errorf("%s --json: %s", c.line, out)
			}
		}
	}
}
