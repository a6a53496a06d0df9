//go:build linux

// Command compare measures cairn beside MinIO and another cairn in about a hundred kinds of requests, and turns the results
// into the tables of docs/reference/benchmarks.md. Measuring needs root. test/bench/README.md describes the rows.
//
//	make bench MINIO=/path/to/minio ARGS='--set headline --results results.jsonl'
//	go run ./test/bench/compare report results.jsonl
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"
	"golang.org/x/sys/cpu"
)

type commands struct {
	Run    runCmd    `cmd:"" help:"Measure rows, and print each one when it is finished."`
	List   listCmd   `cmd:"" help:"Print the selected rows."`
	Report reportCmd `cmd:"" help:"Print saved results as Markdown."`
}

func main() {
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	names := kong.Vars{"layouts": strings.Join([]string{oneDrive, sixDrives, threeNodes, sixNodes}, ",")}
	err := kong.Parse(&commands{}, names, kong.BindTo(ctx, (*context.Context)(nil))).Run()
	stop()
	if exit, isChild := errors.AsType[*exec.ExitError](err); isChild {
		os.Exit(exit.ExitCode()) // the isolated copy of this command has printed the reason
	}
	if err != nil {
		log.Fatal(err)
	}
}

type runCmd struct {
	Cairn     string        `required:"" type:"existingfile" help:"Binary of cairn."`
	Peer      []string      `required:"" type:"existingfile" help:"Binary of MinIO if its name begins with minio, or of cairn. Repeatable."`
	Encrypted []string      `enum:"${layouts}" default:"one-drive" help:"Layouts with a column for MinIO with encryption."`
	NoAVX512  bool          `name:"no-avx512" help:"Hide AVX-512 from the stores."`
	Selection selection     `embed:""`
	Runs      int           `default:"3" help:"Runs of each row on each server."`
	Time      time.Duration `default:"5s" help:"Length of a run."`
	Results   string        `type:"path" help:"File to which each finished row is appended, for the command report."`
	Dir       string        `type:"existingdir" default:"/var/tmp" help:"Directory for the stores. It must be on a disk."`
	SpaceGB   float64       `name:"space-gb" default:"20" help:"Begin the next row with empty stores when they have written this much."`
	Profiles  string        `type:"existingdir" help:"Directory for a profile of each row and server. It needs perf."`
	Isolated  bool          `hidden:""`
}

func (r *runCmd) Run(ctx context.Context) (err error) {
	plan, err := r.Selection.plan()
	if err != nil {
		return err
	}
	if r.Runs < 1 || r.Time <= 0 {
		return errors.New("--runs and --time must be positive")
	}
	peers, err := peerNames(r.Peer)
	if err != nil {
		return err
	}
	if !r.Isolated {
		return isolate(ctx)
	}
	if err := configureLoopback(); err != nil {
		return fmt.Errorf("cannot configure the network: %w", err)
	}
	debug.SetGCPercent(800) // the client's CPU time is lost to the servers

	path := r.Results
	if path == "" {
		path = os.DevNull
	}
	saved, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, saved.Close()) }()

	binaries, objects := append([]string{r.Cairn}, r.Peer...), newContent()
	b := benchmark{
		runs: r.Runs, length: r.Time, profiles: r.Profiles,
		peers:      peers,
		encrypted:  r.Encrypted,
		avx512:     cpu.X86.HasAVX512F && !r.NoAVX512,
		spaceBytes: r.SpaceGB * 1e9,
		table:      os.Stdout,
		saved:      saved,
		open: func(slot int, s setup) (*store, error) {
			config := storeConfig{setup: s, binary: binaries[slot], parent: r.Dir, slot: slot, content: objects, noAVX512: r.NoAVX512}
			return openStore(ctx, config)
		},
	}
	return b.run(ctx, plan)
}

// peerNames returns the names under which the results of the binaries are saved.
func peerNames(binaries []string) ([]string, error) {
	var names []string
	for _, binary := range binaries {
		name := productOf(binary).peerName()
		if slices.Contains(names, name) {
			return nil, errors.New("--peer can name one MinIO and one cairn; use a second run for another binary")
		}
		names = append(names, name)
	}
	return names, nil
}

type listCmd struct {
	Selection selection `embed:""`
}

func (l *listCmd) Run() error {
	plan, err := l.Selection.plan()
	for _, g := range plan {
		for _, r := range g.rows {
			fmt.Printf("%s: %s\n", g.layout.name, r.name)
		}
	}
	return err
}

type reportCmd struct {
	Results string `arg:"" type:"existingfile" help:"File that the command run has written."`
	Details bool   `help:"Print all figures of all rows instead of the summary."`
	Picture string `type:"path" help:"SVG file for a chart of the headline rows."`
}

func (r *reportCmd) Run() error {
	text, err := os.ReadFile(r.Results)
	if err != nil {
		return err
	}
	results, err := parseResults(text)
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", filepath.Base(r.Results), err)
	}
	if r.Details {
		fmt.Print(detailsTable(results))
	} else {
		fmt.Print(summary(results))
	}
	if r.Picture == "" {
		return nil
	}
	return os.WriteFile(r.Picture, []byte(chart(results)), 0o644)
}
