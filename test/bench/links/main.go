//go:build linux

// Command links measures cairn and MinIO in three zones with slow or long links, and prints a Markdown table. It needs
// root, /dev/net/tun, aws-cli and 8 GiB in TMPDIR. test/bench/README.md describes the rows.
//
//	make bench-links MINIO=/path/to/minio NODES=6 ROWS=GET
package main

import (
	"context"
	"fmt"
	"log"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"
)

// rowTimeout ends a measurement in which a store hangs.
const rowTimeout = 5 * time.Minute

type options struct {
	Cairn string         `env:"CAIRN" default:"bin/cairn" help:"Binary of cairn."`
	Minio string         `env:"MINIO" help:"Binary of MinIO. Without it, only cairn is measured."`
	Nodes int            `env:"NODES" enum:"3,6" default:"3" help:"Number of nodes, which share six drives: 3 or 6."`
	MTU   int            `env:"MTU" default:"9000" help:"Size of packets. With 1500, relaying them limits the fast links."`
	Rows  *regexp.Regexp `env:"ROWS" default:"." help:"Regular expression that selects rows by name."`
	Out   string         `env:"OUT" help:"Existing directory for the logs of the servers. By default, they are deleted."`
}

func main() {
	log.SetFlags(0)
	var o options
	kong.Parse(&o)
	if err := compare(&o); err != nil {
		log.Fatal("links: ", err)
	}
}

func compare(o *options) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	selected := slices.DeleteFunc(rows(), func(r row) bool { return !o.Rows.MatchString(r.name) })
	if len(selected) == 0 {
		return fmt.Errorf("no row matches %q; docs/reference/benchmarks.md has their names", o.Rows)
	}
	products := []string{cairn}
	if o.Minio != "" {
		products = append(products, minio)
	}
	results := map[string][]string{}
	for _, product := range products {
		if err := measure(ctx, o, product, selected, results); err != nil {
			return fmt.Errorf("cannot measure %s: %w", product, err)
		}
	}
	fmt.Printf("| %d nodes | %s |\n|%s\n", o.Nodes, strings.Join(products, " | "), strings.Repeat(" --- |", 1+len(products)))
	for _, r := range selected {
		fmt.Printf("| %s | %s |\n", r.name, strings.Join(results[r.name], " | "))
	}
	return nil
}

// measure appends a cell to the results of each row. A failed request is a result, not an error.
func measure(ctx context.Context, o *options, product string, selected []row, results map[string][]string) error {
	s := &store{options: o, product: product}
	defer s.close()
	if err := s.start(ctx); err != nil {
		return err
	}
	for _, r := range selected {
		s.setLinks(0, 0)
		rowCtx, cancel := context.WithTimeout(ctx, rowTimeout)
		cell, err := r.measure(rowCtx, s)
		cancel()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			log.Printf("%.1000v", err)
			cell = "failed"
		}
		log.Printf("%s, %s: %s", product, r.name, cell)
		results[r.name] = append(results[r.name], cell)
	}
	return nil
}
