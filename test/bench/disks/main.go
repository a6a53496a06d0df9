//go:build linux

// Command disks measures cairn and MinIO on simulated hard disks, and prints a Markdown table. It needs root, FUSE,
// loop devices, mkfs.ext4 and 6 GiB of memory. docs/reference/benchmarks.md describes the rows and the limits of the simulation.
//
//	make bench-disks MINIO=/path/to/minio
//	make bench-disks ROWS='^PUT 16 KiB' ROUNDS=1 COUNTERS=1
//	make bench-disks ARGS=calibrate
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
	"regexp"
	"slices"
	"syscall"

	"github.com/alecthomas/kong"
)

type options struct {
	Cairn     string `env:"CAIRN" help:"Binary of cairn. By default, it is built from this tree."`
	Minio     string `env:"MINIO" help:"Binary of MinIO. Without it, only cairn is measured."`
	Only      string `env:"ONLY" enum:",cairn,minio" default:"" help:"Measure only cairn or only minio."`
	Disks     int    `env:"DISKS" enum:"6,8,12" default:"6" help:"Number of hard disks: 6, 8 or 12."`
	Rounds    int    `env:"ROUNDS" default:"3" help:"Number of measurements of each row. The table shows the median."`
	Rows      string `env:"ROWS" help:"Regular expression that selects rows by name."`
	Counters  bool   `env:"COUNTERS" help:"Also show seeks, flushes, bytes, CPU time and peak memory."`
	FastLabel string `env:"FAST_LABEL" enum:"meta,ssd" default:"meta" help:"Label of the fast drives: meta or ssd."`
	Unsigned  bool   `env:"UNSIGNED" help:"Do not sign payloads, like most clients that use TLS."`
	Out       string `env:"OUT" help:"Directory for the logs of the servers. By default, they are deleted."`
	Isolated  bool   `hidden:""` // see isolate

	Compare   struct{}   `cmd:"" default:"1" help:"Measure the stores (default)."`
	Calibrate struct{}   `cmd:"" help:"Measure one simulated disk."`
	Simulate  simulation `cmd:"" hidden:""`
}

func main() {
	log.SetFlags(0)
	var o options
	if err := run(kong.Parse(&o).Command(), &o); err != nil {
		log.Fatal("disks: ", err)
	}
}

func run(command string, o *options) error {
	if os.Geteuid() != 0 {
		return errors.New("the simulated disks need loop devices and mounts: run this command as root")
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	switch command {
	case "simulate":
		return o.Simulate.serve() // ignores the signals, because the servers must end before their disks
	case "calibrate":
		return calibrate(ctx)
	}
	err := compare(ctx, o)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// products returns the stores to measure. It builds cairn in dir if necessary.
func (o *options) products(ctx context.Context, dir string) (products []product, err error) {
	if o.Only != "minio" {
		if o.Cairn == "" {
			o.Cairn = filepath.Join(dir, "cairn")
			build := exec.CommandContext(ctx, "go", "build", "-o", o.Cairn, "cairn/cmd/cairn")
			build.Env = append(build.Environ(), "CGO_ENABLED=0")
			if _, err := output(build); err != nil {
				return nil, err
			}
		}
		products = append(products, cairn{binary: o.Cairn, fastLabel: o.FastLabel})
	}
	if o.Only == "minio" || o.Only == "" && o.Minio != "" {
		if _, err := exec.LookPath(o.Minio); err != nil {
			return nil, fmt.Errorf("set MINIO to the binary of MinIO: %w", err)
		}
		products = append(products, minio{binary: o.Minio})
	}
	return products, nil
}

func compare(ctx context.Context, o *options) error {
	pattern, err := regexp.Compile(o.Rows)
	if err != nil {
		return fmt.Errorf("ROWS must be a regular expression: %w", err)
	}
	selected := selectRows(scenarios(), pattern)
	if len(selected) == 0 {
		return fmt.Errorf("no row matches %q: see docs/reference/benchmarks.md for their names", o.Rows)
	}
	if o.Rounds < 1 {
		return errors.New("ROUNDS must be 1 or more")
	}
	dir, err := os.MkdirTemp("", "cairn-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if o.Out == "" {
		o.Out = dir
	} else if err := os.MkdirAll(o.Out, 0o755); err != nil {
		return err
	}
	products, err := o.products(ctx, dir)
	if err != nil {
		return err
	}
	if !o.Isolated {
		return isolate(ctx, o)
	}
	if err := configureLoopback(); err != nil {
		return fmt.Errorf("cannot configure the network namespace: %w", err)
	}
	b := &benchmark{options: o, content: newContent(o.Unsigned), parity: map[string]int{}}
	defer b.report.print(os.Stdout, o.Counters) // even after an error, so that a long run is not lost
	for round := range o.Rounds {
		for _, sc := range selected {
			for _, p := range products {
				log.Printf("== round %d, %s, %s", round+1, sc.name, p.name())
				if err := b.run(ctx, p, sc); err != nil {
					return fmt.Errorf("%s, %s: %w", p.name(), sc.name, err)
				}
			}
		}
	}
	return nil
}

// selectRows removes the rows that do not match, and then the scenarios without rows.
func selectRows(all []scenario, pattern *regexp.Regexp) []scenario {
	for i := range all {
		all[i].rows = slices.DeleteFunc(all[i].rows, func(r row) bool { return !pattern.MatchString(r.name) })
	}
	return slices.DeleteFunc(all, func(s scenario) bool { return len(s.rows) == 0 })
}
